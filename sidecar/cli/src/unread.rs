//! `kubectl exec -i` does not return while input is left that the command has not read.

use std::io::{self, IsTerminal as _, Read as _};
use std::sync::mpsc;
use std::time::Duration;

/// A sender that pauses for this long has nothing on its way that could block.
const PAUSE: Duration = Duration::from_secs(2);

/// Reads what is left of standard input, if this is a command in a pod that was told to read it.
pub(super) fn discard() {
    let is_in_pod = std::env::var_os("KUBERNETES_SERVICE_HOST").is_some();
    if !is_in_pod || io::stdin().is_terminal() || !std::env::args_os().any(|word| word == "-") {
        return;
    }
    let (has_read, progress) = mpsc::sync_channel(0);
    let read = move || {
        let mut buffer = vec![0; 1 << 20];
        while io::stdin().read(&mut buffer).is_ok_and(|length| length > 0) && has_read.send(()).is_ok() {}
    };
    // The thread ends with the process.
    drop(std::thread::Builder::new().spawn(read));
    while progress.recv_timeout(PAUSE).is_ok() {}
}
