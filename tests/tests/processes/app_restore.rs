//! `backup log` numbers the application's commands, and a restore stops just before any of them.

use std::path::Path;

use anyhow::{Result, ensure};
use outrigger_client::{Application, LoadError, StateMachine};
use outrigger_tests::archiver::{Backups, caught_up};
use outrigger_tests::binaries;
use outrigger_tests::cluster::{Cluster, STEP};

use crate::archive::{FETCH, put};

#[derive(Default)]
struct Text(Vec<u8>);

impl StateMachine for Text {
    fn apply(&mut self, command: &[u8]) -> Vec<u8> {
        self.0.extend(command);
        Vec::new()
    }

    fn save(&self) -> Vec<u8> {
        self.0.clone()
    }

    fn load(state: &[u8]) -> Result<Self, LoadError> {
        Ok(Self(state.to_vec()))
    }
}

/// Starts from the file that was fetched last, if there is one.
async fn start(folder: &Path, name: &str) -> Result<(Cluster, Application<Text>)> {
    let (mut cluster, file) =
        (Cluster::prepare(&binaries::outrigger()?, &folder.join(name), 1).await?, folder.join("out.db"));
    cluster.has_apps = true;
    cluster.extra_flags = vec!["--found".to_owned()];
    cluster.extra_flags.extend(file.exists().then(|| format!("--restore-from={}", file.display())));
    cluster.spawn_all()?;
    cluster.until(0, "feature level 3", |status| status.level >= 3).await?;
    let application = Application::start(&cluster.member(0)?.app().to_string())?;
    application.wait_ready_within(STEP).await?;
    Ok((cluster, application))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restore_stops_before_a_command_even_inside_an_entry_and_refuses_a_repeated_number() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (first, application) = start(folder.path(), "first").await?;
    let backups = Backups::of(&first, folder.path())?;
    let archiver = backups.archiver()?;
    // The member puts commands into one entry only once it knows that the replica is fast.
    application.propose_many(&[""; 100], STEP).await?;
    application.propose(b"a").await?;
    backups.base().await?;
    application.propose_many(&["b", "c", "d"], STEP).await?;
    backups.base().await?;
    application.propose(b"e").await?;
    put(&first, "last").await?;
    caught_up(&first).await?;
    let id = first.leader_status().await?.cluster_id;
    drop((archiver, application, first));

    let log = backups.run("backup log").await?;
    let numbers =
        log.lines().filter(|line| line.contains(" command ")).filter_map(|line| line.split(' ').next_back());
    ensure!(numbers.eq(["102-104", "105"]), "{log}");
    backups.refuses(&format!("{FETCH} --before-command=101"), "starts with command 102").await?;
    backups.refuses(&format!("{FETCH} --before-command=106"), "reaches command 105").await?;
    for (number, text) in [(102, "a"), (104, "abc"), (105, "abcd")] {
        backups.run(&format!("{FETCH} --before-command={number} --cluster-ids={id:016x}")).await?;
        let (restored, application) = start(folder.path(), text).await?;
        assert_eq!(application.read(Text::save).await?, text.as_bytes());
        Backups::of(&restored, folder.path())?.run("backup save --label=restored").await?;
    }
    backups.refuses(&format!("{FETCH} --before-command=104"), "command numbers repeat").await.map(drop)
}
