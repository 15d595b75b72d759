//! Runs every `outrigger` command of the runbooks in a sidecar, without credentials.

use std::collections::BTreeSet;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::scenarios::secure::etcdctl;
use crate::subject::Subject;
use crate::{all_passed, seen};

/// The pages of `docs/operating` whose commands are meant for the sidecar container.
const PAGES: [&str; 6] =
    ["troubleshooting", "disaster-recovery", "maintenance", "scaling", "certificates", "monitoring"];

/// `login` is etcdctl's flag for an administrator, who prepares the data and checks the effects.
pub(super) async fn run(cluster: &Subject, login: &str) -> Result<()> {
    let pod = format!("{}-0", cluster.name);
    let admin = async |args: &[&str]| etcdctl(&cluster.kubectl, &pod, &[&[login], args].concat()).await;
    let mut found = BTreeSet::new();
    for page in PAGES {
        let text = tokio::fs::read_to_string(format!("docs/operating/{page}.md")).await.context(page)?;
        found.extend(text.lines().flat_map(commands).map(str::to_owned));
    }
    // The text also mentions this one by its name alone.
    found.remove("lease revoke");
    // These run in the archiver's pod, on a file, or outside Kubernetes.
    let elsewhere = ["backup log ", "backup extract ", "import -", "snapshot status FILE", "certs DIR"];
    found.retain(|command| !elsewhere.iter().any(|start| command.starts_with(start)));

    admin(&["put", "carts/18", "old"]).await?;
    let mut results = Vec::new();
    for command in &found {
        let mut line = command.clone();
        if line.contains("LEASE") || line.contains("REVISION") {
            let granted = admin(&["lease", "grant", "3600"]).await?;
            let lease = granted.split_whitespace().nth(1).context("no lease")?;
            let put: Value =
                serde_json::from_str(&admin(&["put", "workers/7", "1", "--lease", lease, "-w=json"]).await?)?;
            let revision = put.pointer("/header/revision").context("no revision")?;
            line = line.replace("LEASE", lease).replace("REVISION", &revision.to_string());
        }
        let result = cluster.outrigger(&pod, &Vec::from_iter(line.split_whitespace())).await;
        results.push((command.as_str(), result.map(drop)));
    }
    all_passed(results)?;
    let carts = admin(&["get", "--prefix", "carts/"]).await?;
    ensure!(carts == "carts/17\nVALUE\n", "the runbook's put and del left {carts:?}");
    let old = admin(&["get", "carts/18", "--rev=2"]).await;
    ensure!(old.as_ref().is_err_and(|error| error.to_string().contains("compacted")), "{old:?}");
    seen(&format!("{} runbook commands work in the sidecar", found.len()));
    Ok(())
}

/// The arguments of each `outrigger` command in a line of Markdown, without redirections and comments.
fn commands(line: &str) -> impl Iterator<Item = &str> {
    line.split('`').filter_map(|code| {
        let in_pod = code.split_once("-- /outrigger ").map(|(_, arguments)| arguments);
        let arguments = in_pod.or_else(|| code.trim_start_matches([' ', '$']).strip_prefix("outrigger "))?;
        arguments.split(['#', '>', '|']).next().map(str::trim)
    })
}
