//! `--repositories-mib`: fills Gitea with incompressible repositories through `git push`, and keeps pushing during the faults.
//! No other client runs then, because those would leave the pushes too little CPU time.
//!
//! Each push creates a branch with one commit. Git names objects by their hashes, so a push is kept if its branch exists and `fsck` passes.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use anyhow::{Result, ensure};
use outrigger_tests::wait;
use serde_json::json;

use super::gitea::{Api, Gitea};
use super::writers::{Writers, ensure_kept};
use super::{active_pod, cut_active_nodes, exec};
use crate::kubectl::{Kubectl, tell};
use crate::subject::{CHANGE, Subject};
use crate::{Outcome, seen};

/// The size of the pushes that fill the repositories, and how many of them each takes.
const FILL_MIB: u64 = 16;
const FILLS_EACH: u64 = 8;
/// The repository of the later pushes, and their size.
const LIVE: &str = "live";
const LIVE_KIB: u64 = 64;
/// Its arguments are an empty directory, the size in KiB, the URL and the branch. `exec` lets a timeout end the push.
const PUSH: &str = r#"set -e; cd "$0"; export GIT_DIR=. GIT_CONFIG_GLOBAL=/dev/null GIT_TERMINAL_PROMPT=0 no_proxy='*'
git init --quiet; git config core.compression 0; git config user.name Ada; git config user.email ada@example.com
blob=$(head -c "$1"K /dev/urandom | git hash-object -w --stdin)
commit=$(git commit-tree -m data "$(printf '100644 blob %s\tdata\n' "$blob" | git mktree)")
exec timeout 120 git push --quiet "$2" "+$commit:refs/heads/$3""#;

pub(super) async fn run(kubectl: &Kubectl, mebibytes: u64) -> Result<Outcome> {
    let (cluster, api) = Gitea::install(kubectl, mebibytes).await?;
    let repositories = Repositories::fill(&cluster, &api, mebibytes).await?;
    cluster.patch(&json!({"template": {"metadata": {"annotations": {"version": "2"}}}})).await?;
    seen(&format!(
        "all {} acknowledged pushes are kept through a rolling update",
        repositories.check(&cluster).await?
    ));
    cut_active_nodes(&[(&cluster, &repositories.writers)]).await?;
    let note = format!(
        "all {} acknowledged pushes are kept through a cut node",
        repositories.check(&cluster).await?
    );
    kubectl.run(&["delete", "raftclusters", "--all", "--wait=false"]).await?;
    Ok(Outcome { notes: vec![note], ..Outcome::default() })
}

struct Repositories {
    fills: u64,
    writers: Writers,
}

impl Repositories {
    async fn fill(cluster: &Subject, api: &Api, mebibytes: u64) -> Result<Self> {
        let fills = mebibytes.div_ceil(FILL_MIB);
        let create = async |name: &str| api.request("/user/repos", Some(json!({"name": name}))).await;
        for number in 0..fills {
            let name = filled(number / FILLS_EACH);
            if number.is_multiple_of(FILLS_EACH) {
                create(&name).await?;
            }
            wait::until_ok("a push", CHANGE, async || push(api, &name, number, FILL_MIB << 10).await).await?;
        }
        seen(&format!("Gitea has {} MiB of repositories", fills * FILL_MIB));
        create(LIVE).await?;
        let api = api.clone();
        let write = move |address: SocketAddr, number| {
            let api = Api { address, ..api.clone() };
            async move { push(&api, LIVE, number, LIVE_KIB).await }
        };
        Ok(Self { fills, writers: Writers::start(cluster, write).await? })
    }

    /// Checks the directory of the pod that has taken over. Returns the number of acknowledged pushes.
    async fn check(&self, cluster: &Subject) -> Result<usize> {
        let pod = active_pod(cluster).await?;
        let mut expected = vec![(LIVE.to_owned(), self.writers.after_progress().await?)];
        for index in 0..self.fills.div_ceil(FILLS_EACH) {
            let numbers = (0..self.fills).filter(|number| number / FILLS_EACH == index);
            expected.push((filled(index), numbers.collect()));
        }
        for (name, acknowledged) in &expected {
            let git = format!("git --git-dir /data/data/gitea-repositories/ada/{name}.git");
            let script =
                format!("{git} fsck --no-dangling >&2 && {git} for-each-ref --format='%(refname:short)'");
            let branches = exec(cluster, &pod, &script).await?;
            let found =
                BTreeSet::from_iter(branches.lines().filter_map(|it| it.strip_prefix('n')?.parse().ok()));
            ensure_kept(&format!("pushes to {name}"), acknowledged, &found)?;
        }
        Ok(expected.iter().map(|(_, acknowledged)| acknowledged.len()).sum())
    }
}

fn filled(index: u64) -> String {
    format!("large-{index}")
}

async fn push(Api { address, token }: &Api, name: &str, number: u64, kibibytes: u64) -> Result<()> {
    let (folder, url) = (tempfile::tempdir()?, format!("http://ada:{token}@{address}/ada/{name}.git"));
    let (size, branch) = (kibibytes.to_string(), format!("n{number}"));
    let done =
        tell("sh", &["-c", PUSH, &folder.path().to_string_lossy(), &size, &url, &branch], None).await?;
    ensure!(done.ok, "git push: {}", done.err);
    Ok(())
}
