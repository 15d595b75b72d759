//! Measures puts over TLS with authentication enabled, at the default bcrypt cost and with simple tokens.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use outrigger_proto::authpb::Permission;
use outrigger_proto::authpb::permission::Type;
use outrigger_proto::etcdserverpb::auth_client::AuthClient;
use outrigger_proto::etcdserverpb::{
    AuthEnableRequest, AuthRoleAddRequest, AuthRoleGrantPermissionRequest, AuthUserAddRequest,
    AuthUserGrantRoleRequest, AuthenticateRequest,
};
use outrigger_tests::client_pki::ClientPki;
use outrigger_tests::cluster::{Cluster, STEP};
use outrigger_tests::etcd_wire::{Client, is_leader, prefix_end};
use outrigger_tests::wait;
use tonic::transport::Channel;

use super::system::MEMBERS;
use super::throughput::{measure_plan, plan_at};
use super::{Better, Group, Kind, Run, Side, System, Table, Tls, order};
use crate::load::{Action, Login, PREFIX, Plan};

/// The name of the user and of its role, and the password.
const USER: &str = "bench";

/// Puts on a fresh cluster. The user is not root, so that every put is checked against a permission.
pub(super) async fn puts(run: &mut Run, side: &Side, folder: &Path, place: usize) -> Result<()> {
    let (system, pki) = System::start_with_tls(side, folder, Tls::Server).await?;
    measure(run, &system, pki, place).await
}

/// The same puts with the audit log off, on, and with a line for every put. The members' standard output is a file beside their data.
pub(super) async fn audited(run: &Run, sides: &[Side]) -> Result<Table> {
    let titles = ["audit off", "audit on", "every put audited"];
    // Each column adds one flag.
    let flags = ["--audit-log=stdout".to_owned(), format!("--audit-write-prefix={PREFIX}")];
    let mut run = run.apart("audit", titles.map(str::to_owned).into());
    let side = sides.iter().rfind(|side| side.kind == Kind::Outrigger);
    let side = side.context("the audit log is measured on outrigger: add it to --systems")?;
    for place in
        (0..run.options.repetitions(Group::Audit)).flat_map(|repetition| order(repetition, titles.len()))
    {
        let folder = run.fresh_folder();
        let mut cluster = Cluster::prepare(&side.program, &folder, MEMBERS).await?;
        let pki = cluster.enable_client_tls()?;
        cluster.extra_flags.extend(flags.iter().take(place).cloned());
        cluster.spawn_all()?;
        cluster.found_and_form().await?;
        let system = System::Outrigger(Box::new(cluster));
        measure(&mut run, &system, pki, place).await?;
        let written = lines_of_puts(&system, "lines").await?;
        ensure!((written > 0) == (place == flags.len()), "{written} puts were audited in column {place}");
        let dropped = lines_of_puts(&system, "dropped_lines").await?;
        run.table.add(place, "audit log", ("dropped lines", Better::Lower), f64::from(dropped));
        drop(system);
        std::fs::remove_dir_all(&folder).with_context(|| format!("removing {}", folder.display()))?;
    }
    Ok(run.table)
}

/// The sum of an audit counter over all members.
async fn lines_of_puts(system: &System, counter: &str) -> Result<u32> {
    let System::Outrigger(cluster) = system else { return Ok(0) };
    let mut lines = 0;
    for member in &cluster.members {
        lines += member.metric(&format!(r#"outrigger_audit_{counter}_total{{class="write"}}"#)).await?;
    }
    Ok(lines.try_into()?)
}

async fn measure(run: &mut Run, system: &System, pki: Arc<ClientPki>, place: usize) -> Result<()> {
    let leader = wait::until("a leader", STEP, async || {
        for endpoint in system.endpoints() {
            let status = Client::on(pki.channel(endpoint, None).ok()?).status(Duration::from_secs(1)).await;
            if status.is_ok_and(|status| is_leader(&status)) {
                return Some(endpoint);
            }
        }
        None
    })
    .await?;
    let token = enable_auth(pki.channel(leader, None)?).await?.parse()?;
    let plan = Plan { login: Some(Login { pki, token }), ..plan_at(run, leader, Action::Put, 64) };
    measure_plan(run, system, place, "put with TLS and auth", &plan).await
}

/// Returns a token of [`USER`].
async fn enable_auth(channel: Channel) -> Result<String> {
    let mut auth = AuthClient::new(channel);
    auth.role_add(AuthRoleAddRequest { name: USER.into() }).await?;
    let range_end = prefix_end(PREFIX.as_bytes());
    let permission = Permission { perm_type: Type::Readwrite.into(), key: PREFIX.into(), range_end };
    let grant = AuthRoleGrantPermissionRequest { name: USER.into(), perm: Some(permission) };
    auth.role_grant_permission(grant).await?;
    for name in ["root", USER] {
        auth.user_add(AuthUserAddRequest { name: name.into(), password: name.into(), ..Default::default() })
            .await?;
        auth.user_grant_role(AuthUserGrantRoleRequest { user: name.into(), role: name.into() }).await?;
    }
    auth.auth_enable(AuthEnableRequest {}).await?;
    let login = AuthenticateRequest { name: USER.into(), password: USER.into() };
    Ok(auth.authenticate(login).await?.into_inner().token)
}
