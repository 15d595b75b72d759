//! `outrigger watch` as a process: it goes on where it was after the loss of its member, and ends when nobody wants it any more.

use std::io::{BufRead as _, BufReader, Lines};
use std::process::{Child, ChildStdout, Command, ExitStatus, Stdio};

use anyhow::{Context, Result};
use outrigger_tests::cluster::{Cluster, STEP};
use outrigger_tests::{binaries, wait};
use rustix::process::{Pid, Signal, kill_process};

use crate::fixture::started;

/// A running command; it is killed on drop.
struct Watch(Child);

impl Watch {
    fn start(cluster: &Cluster, words: &[&str]) -> Result<Self> {
        let endpoint = cluster.member(0)?.client().to_string();
        let mut command = Command::new(binaries::outrigger()?);
        command.args(["watch", "--endpoint", &endpoint]).args(words).stdout(Stdio::piped());
        Ok(Self(command.spawn()?))
    }

    fn lines(&mut self) -> Result<Lines<BufReader<ChildStdout>>> {
        Ok(BufReader::new(self.0.stdout.take().context("stdout is taken")?).lines())
    }

    async fn ended(&mut self) -> Result<ExitStatus> {
        Ok(wait::until("the exit of the watch", STEP, async || self.0.try_wait().transpose()).await??)
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        drop(self.0.kill());
        drop(self.0.wait());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_watch_goes_on_without_a_gap_until_ctrl_c_or_until_nobody_reads() -> Result<()> {
    let (_folder, mut cluster) = started().await?;
    cluster.put(1, "a", "1").await?;
    let mut watch = Watch::start(&cluster, &["--prefix", "a", "--rev", "1"])?;
    let mut lines = watch.lines()?;
    assert_eq!(lines.next().unwrap().unwrap(), "2 PUT    a 1");
    cluster.kill(0)?;
    cluster.put(1, "a", "2").await?;
    cluster.spawn(0)?;
    assert_eq!(lines.next().unwrap().unwrap(), "3 PUT    a 2");
    kill_process(Pid::from_child(&watch.0), Signal::INT).unwrap();
    assert_eq!(watch.ended().await?.code(), Some(0));
    assert!(lines.next().is_none());

    // One that is quiet has nothing to write, whose failure would end it.
    let mut quiet = Watch::start(&cluster, &["b"])?;
    drop(quiet.lines()?);
    assert!(quiet.ended().await?.success());
    Ok(())
}
