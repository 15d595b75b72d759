//! `etcd-tests`: the parts that `tests/etcd/common.sh` needs to run etcd's own tests.
//!
//! `etcd-tests serve FLAGS` is an `etcd` that runs a member of Outrigger. `etcd-tests judge FILE` reads what `go test -json` prints, and
//! compares it with the tests that FILE leaves out; `judge-some` is for a run of some tests only.
//! `etcd-tests certificates DIR` issues the peer certificates that `serve` reads from `ETCD_TESTS_PEER_TLS_DIR`.

use std::io::{BufReader, stdin, stdout};
use std::process::ExitCode;

use anyhow::{Context, Result, bail};
use outrigger_tools::etcd_tests::{report, stand_in};

fn main() -> Result<ExitCode> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match arguments.split_first() {
        Some((verb, flags)) if verb == "serve" => {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
            let runtime = runtime.context("starting the runtime")?;
            Ok(ExitCode::from(runtime.block_on(stand_in::run(flags, &mut stdout()))?))
        }
        Some((verb, [directory])) if verb == "certificates" => {
            stand_in::issue_peer_certificates(directory.as_ref())?;
            Ok(ExitCode::SUCCESS)
        }
        Some((verb, [list])) if matches!(verb.as_str(), "judge" | "judge-some") => {
            let list = std::fs::read_to_string(list).with_context(|| format!("reading {list}"))?;
            let is_good = report::judge(&list, verb == "judge", BufReader::new(stdin()), &mut stdout())?;
            Ok(ExitCode::from(u8::from(!is_good)))
        }
        _ => bail!(
            "usage: etcd-tests serve FLAGS, etcd-tests certificates DIR, or etcd-tests judge|judge-some FILE < what go test -json prints"
        ),
    }
}
