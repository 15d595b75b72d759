//! Asks the person before a command stops a program.

use std::io::{self, Write as _};

/// Whether the person types the RaftCluster's name.
pub(super) async fn is_confirmed(name: &str) -> bool {
    let mut out = io::stdout();
    write!(out, "Type the name of the RaftCluster to continue: ").and_then(|()| out.flush()).ok();
    let answer = tokio::task::spawn_blocking(|| io::stdin().lines().next()).await;
    matches!(answer, Ok(Some(Ok(line))) if line.trim() == name)
}
