//! Where a migration gets etcd's credentials, and the word that the writers are stopped.

use std::io;

use outrigger_connect::{ClientOptions, Options, default_to_etcdctl};
use outrigger_settings::migrate::{Input, Managed};

use crate::connect::ask_password;
use crate::error::CliError;
use crate::output::note;

pub(super) fn from_user(args: &mut Options) -> Result<(), CliError> {
    args.admin_endpoint = None;
    default_to_etcdctl(args, std::env::var("ETCDCTL_ENDPOINTS").ok().as_deref())?;
    if args.endpoint.is_empty() {
        return Err(CliError::Usage(
            "name the etcd to copy with --endpoints or ETCDCTL_ENDPOINTS".to_owned(),
        ));
    }
    ask_password(&mut args.client)
}

pub(super) fn from_plugin(args: &mut Options) -> Result<Managed, CliError> {
    let line = io::stdin().lines().next().and_then(Result::ok).unwrap_or_default();
    let Input { cacert, cert, key, insecure_skip_tls_verify, user, password, managed } =
        serde_json::from_str(&line).map_err(|_| {
            CliError::Usage("standard input is not from `kubectl outrigger migrate`".to_owned())
        })?;
    let mut files = std::collections::BTreeMap::new();
    let [cacert, cert, cert_key] =
        [("--cacert", cacert), ("--cert", cert), ("--key", key)].map(|(flag, contents)| {
            files.insert(flag.to_owned(), contents?);
            Some(flag.to_owned())
        });
    args.client = ClientOptions { cacert, cert, cert_key, insecure_skip_tls_verify, user, password, files };
    // An exec gets no signal when its client is interrupted, but its standard input ends.
    std::thread::spawn(|| {
        drop(io::copy(&mut io::stdin(), &mut io::sink()));
        std::process::exit(1)
    });
    Ok(managed)
}

pub(super) fn confirm() -> Result<(), CliError> {
    note(outrigger_settings::migrate::PROMPT);
    match io::stdin().lines().next() {
        Some(Ok(line)) if line.trim().eq_ignore_ascii_case("yes") => Ok(()),
        _ => Err(CliError::Incomplete(outrigger_settings::migrate::NOT_CONFIRMED.to_owned())),
    }
}
