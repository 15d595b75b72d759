//! `outrigger migrate`: where it gets etcd's credentials, its question, and its result. `outrigger-migrate` does the work.

use std::io;

use outrigger_connect::{ClientOptions, Options, default_to_etcdctl};
use outrigger_proto::migration::Record;
use outrigger_settings::migrate::{Input, Managed};

use crate::args::endpoints::EndpointArgs;
use crate::args::migrate::MigrateArgs;
use crate::connect::{Endpoints, ask_password};
use crate::error::CliError;
use crate::output::{Format, Output, note};

pub(super) async fn migrate(
    flags: EndpointArgs,
    args: MigrateArgs,
    mut output: Output,
) -> Result<(), CliError> {
    let mut flags = flags.options()?;
    let managed = if args.from_plugin {
        Some(from_plugin(&mut flags)?)
    } else if args.accept {
        None
    } else {
        from_user(&mut flags).map(|()| None)?
    };
    let endpoints = Endpoints::new(&flags, None)?;
    let args = outrigger_migrate::Options {
        data_dir: args.data_dir,
        members: args.members,
        keep_revisions: args.keep_revisions,
        unheld_prefix: args.unheld_prefix,
        allow_unreachable: args.allow_unreachable,
        dry_run: args.dry_run,
        prepare: args.prepare,
        accept: args.accept,
        yes: args.yes,
        managed,
        note,
        confirm,
    };
    let record = outrigger_migrate::migrate(endpoints, &args).await?;
    if output.format() == Format::Json {
        return Ok(output.json(&serde_json::json!({ "migration": record }))?);
    }
    Ok(output.line(&match record {
        None => "The checks passed. Nothing was copied yet.".to_owned(),
        Some(Record { revision, .. }) if args.accept => format!(
            "Accepted without a check. What etcd has changed after revision {revision} was not copied, and no later run copies it. Leases now count down."
        ),
        Some(Record { revision, verified: false, .. }) => format!(
            "Prepared, up to revision {revision}. Do not switch any client yet. Stop everything that writes to etcd or holds a lease in it, then run the command without --prepare."
        ),
        Some(Record { revision, first_revision, accepted_revision, .. }) if revision == first_revision && accepted_revision <= revision => format!(
            "Migrated, and etcd is still at revision {revision}. Stop etcd now, then switch the clients: a watcher that gets one more event from etcd would miss one here."
        ),
        Some(record) => format!("Migrated, and no client has written to etcd since revision {}. Switch the clients; watchers will list again.", record.settled_revision()),
    })?)
}

fn from_user(args: &mut Options) -> Result<(), CliError> {
    args.admin_endpoint = None;
    default_to_etcdctl(args, std::env::var("ETCDCTL_ENDPOINTS").ok().as_deref())?;
    if args.endpoint.is_empty() {
        return Err(CliError::Usage(
            "name the etcd to copy with --endpoints or ETCDCTL_ENDPOINTS".to_owned(),
        ));
    }
    ask_password(&mut args.client)
}

fn from_plugin(args: &mut Options) -> Result<Managed, CliError> {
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

fn confirm() -> bool {
    note(outrigger_settings::migrate::PROMPT);
    matches!(io::stdin().lines().next(), Some(Ok(line)) if line.trim().eq_ignore_ascii_case("yes"))
}
