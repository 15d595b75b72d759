//! `backup save` and `backup archive`: the commands that write to the store.

use std::time::Duration;

use outrigger_backup::name::Home;
use outrigger_backup::retention::Keep;
use outrigger_restore::{ArchiveOptions, Reporter as _, SaveOptions};
use outrigger_server::config::LogFormat;
use outrigger_server::process::stop_signal::told_to_stop;
use outrigger_server::wiring::telemetry;
use outrigger_settings::job::Saved;

use super::report::Report;
use super::store::{self, JOB_CONNECT_RETRY};
use crate::args::archive::ArchiveArgs;
use crate::args::backup::SaveArgs;
use crate::args::store::EncryptArgs;
use crate::connect::{self, Endpoints};
use crate::error::CliError;
use crate::output::{Format, Output};
use crate::terminal::Terminal;

/// After this time the archiver turns to another member.
const MEMBER_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) async fn save(
    endpoints: &Endpoints,
    args: &SaveArgs,
    output: &mut Output,
) -> Result<(), CliError> {
    let report = Report::open(&args.report)?;
    let saved = report.finish(work(endpoints, args).await)?;
    match output.format() {
        Format::Json => output.json(&saved)?,
        Format::Table => {
            let Saved { key, revision, keys, bytes, member, .. } = &saved;
            let member = member.as_deref().unwrap_or_default();
            output.line(&format!(
                "{keys} keys at revision {revision}, of {member}: {bytes} bytes saved at {key}"
            ))?;
            saved
                .warnings
                .iter()
                .flatten()
                .chain(&saved.restore_problem)
                .for_each(|warning| Terminal.warn(warning));
        }
    }
    Ok(())
}

async fn work(endpoints: &Endpoints, args: &SaveArgs) -> Result<Saved, CliError> {
    let (store, prefix) = store::open(&args.store)?;
    let home = Home::new(prefix, &args.name)?;
    let own = || rustix::system::uname().nodename().to_string_lossy().into_owned();
    let attempt = args.attempt.clone().unwrap_or_else(own);
    let recipients = store::recipients(&args.encrypt)?;
    let members = addresses(&args.members)?;
    let options = SaveOptions {
        store: &store,
        home: &home,
        members: &members,
        label: &args.label,
        attempt: &attempt,
        site: args.site.as_deref(),
        kubernetes_id: args.kubernetes_id.as_deref(),
        recipients: &recipients,
        allows_plaintext: allows_plaintext(&args.encrypt, args.kubernetes_id.as_deref()),
        work_dir: &args.work_dir,
        connect_retry: store::connect_retry(&args.store, JOB_CONNECT_RETRY)?,
        scheduled: args.scheduled,
        keep: keep(args),
        stale: args.stale,
        restored: args.restored,
        take_over: args.take_over,
        prune_replaced_clusters: args.prune_replaced_clusters,
        base: args.base,
        window_days: args.window_days,
        reporter: &Terminal,
    };
    let saved = outrigger_restore::save(endpoints, &options).await?;
    Ok(saved)
}

/// `None` if all backups are kept.
fn keep(args: &SaveArgs) -> Option<Keep> {
    let last = usize::try_from(args.keep_last.unwrap_or(1)).unwrap_or(usize::MAX);
    let keep = Keep { last, days: args.keep_days.unwrap_or(0), since: args.keep_since };
    (args.scheduled && (args.keep_last.is_some() || args.keep_days.is_some())).then_some(keep)
}

pub(super) async fn archive(endpoints: &Endpoints, args: &ArchiveArgs) -> Result<(), CliError> {
    let (_, prefix) = store::open_with(&args.store, Duration::ZERO)?;
    let options = ArchiveOptions {
        store: &args.store,
        site: args.site.as_deref(),
        kubernetes_id: args.kubernetes_id.as_deref(),
        members: addresses(&args.members)?,
        home: Home::new(prefix, &args.name)?,
        recipients: store::recipients(&args.encrypt)?,
        allows_plaintext: allows_plaintext(&args.encrypt, args.kubernetes_id.as_deref()),
        work_dir: &args.work_dir,
    };
    telemetry::init("info,object_store=off", LogFormat::Text)?;
    let endpoints = endpoints.with_timeout_at_most(MEMBER_TIMEOUT);
    let stop = async {
        told_to_stop(false).await.ok();
    };
    outrigger_restore::archive(&endpoints, options, Box::pin(stop)).await?;
    Ok(())
}

/// The operator passes the keys of the manifest, so it never forgets them.
fn allows_plaintext(encrypt: &EncryptArgs, kubernetes_id: Option<&str>) -> bool {
    encrypt.is_none() || kubernetes_id.is_some()
}

fn addresses(members: &[String]) -> Result<Vec<String>, CliError> {
    members.iter().map(|member| Ok(connect::address("--members", member)?)).collect()
}
