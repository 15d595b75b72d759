//! Measures puts with a delay added to each sync, as on a cloud volume. `slow_sync.c` adds it to every system alike.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::throughput::puts_and_sync_time;
use super::{Run, Side, System, c_tools};

/// Puts on a fresh cluster. Fails unless the leader's own metrics show the delay.
pub(super) async fn puts(run: &mut Run, side: &Side, folder: &Path, place: usize) -> Result<()> {
    let delay = Duration::from_millis(run.options.sync_delay_ms);
    let system = System::start(&delayed(side, delay, &run.folder)?, folder).await?;
    let name = format!("put with {delay:?} added to each sync");
    for clients in run.options.clients.clone() {
        let sync = puts_and_sync_time(run, &system, place, &name, clients).await?;
        ensure!(sync >= delay, "a WAL sync of {} takes {sync:?}: {delay:?} were not added", side.title);
    }
    Ok(())
}

/// The side with a script in `folder` as its executable, which keeps its pid.
fn delayed(side: &Side, delay: Duration, folder: &Path) -> Result<Side> {
    let quoted = |path: &Path| format!("'{}'", path.display().to_string().replace('\'', r"'\''"));
    let (tool, server) = (quoted(&c_tools::built("slow_sync", folder)?), quoted(&side.program));
    let program = folder.join("delayed-server");
    fs::write(&program, format!("#!/bin/sh\nexec {tool} {} {server} \"$@\"\n", delay.as_micros()))
        .and_then(|()| fs::set_permissions(&program, fs::Permissions::from_mode(0o755)))
        .with_context(|| format!("writing {}", program.display()))?;
    Ok(Side { program, ..side.clone() })
}
