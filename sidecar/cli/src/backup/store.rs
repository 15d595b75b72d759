//! Opens the store that the arguments name, and reads the keys for its files.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;
use std::time::Duration;

use outrigger_backup::encryption::{Identities, Recipients};
use outrigger_backup::name::Home;
use outrigger_backup::{Cloud, ConnectRetry, Credentials, Provider, Proxies, S3, Store, StoreConfig};
use outrigger_restore::{Files, OpenStore, RestoreError};
use outrigger_settings::parse;
use outrigger_text::{PathError, error_chain, read_text};

use crate::args::archive::SourceArgs;
use crate::args::store::{EncryptArgs, IdentityArgs, StoreArgs};
use crate::error::CliError;
use crate::terminal::Terminal;

/// How long the commands that Jobs run retry a connection by default.
pub(super) const JOB_CONNECT_RETRY: Duration = Duration::from_secs(45);
/// Room for thousands of keys.
const MAX_IDENTITY_BYTES: u64 = 1 << 20;

/// The store, and what all keys in it begin with.
pub(super) fn open(args: &StoreArgs) -> Result<(Store, &str), CliError> {
    open_with(args, JOB_CONNECT_RETRY)
}

/// As [`open`], with another default for `--connect-retry`.
pub(super) fn open_with(args: &StoreArgs, default_retry: Duration) -> Result<(Store, &str), CliError> {
    let connect_retry = ConnectRetry::within(connect_retry(args, default_retry)?);
    if let Some(folder) = &args.folder {
        if !args.s3_prefix.is_empty() && args.folder_path.is_empty() {
            return Err(CliError::Usage(format!(
                "--s3-prefix is {:?}, but does not apply to --folder: use --folder-path",
                args.s3_prefix
            )));
        }
        return Ok((Store::folder(folder)?, &args.folder_path));
    }
    let variable = |name: &str| {
        let file = |name: &str| std::fs::read_to_string(args.credentials_dir.as_ref()?.join(name)).ok();
        // A variable keeps its value until the pod restarts, so its token may belong to a former key.
        let is_stale = name == "AWS_SESSION_TOKEN" && file("AWS_ACCESS_KEY_ID").is_some();
        file(name).or_else(|| std::env::var(name).ok().filter(|_| !is_stale))
    };
    let (bucket, prefix) = location(args)?;
    let (provider, endpoint) = match args.azure_account.clone().filter(|_| args.azure_container.is_some()) {
        Some(account) => (Some(Provider::Azure { account }), &args.azure_endpoint),
        None if args.gcs_bucket.is_some() => {
            (Some(Provider::Gcs { workload_identity: args.gcs_workload_identity }), &args.gcs_endpoint)
        }
        None => (None, &args.s3_endpoint),
    };
    let config = StoreConfig {
        bucket: bucket.to_owned(),
        endpoint: endpoint.clone(),
        authorities: args.s3_ca_file.clone(),
        allow_plaintext: args.s3_allow_plaintext,
        patience: duration("--s3-timeout", &args.s3_timeout)?,
        connect_retry,
        proxies: Proxies::from_env(variable),
    };
    if let Some(provider) = provider {
        return Ok((Store::cloud(&Cloud { provider, config }, variable)?, prefix));
    }
    let settings = S3 { config, region: args.s3_region.clone(), is_path_style: args.s3_path_style };
    let credentials = Credentials::from_env(variable).ok_or_else(|| {
        let fix = "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY (s3.credentialsSecret), or give the service account a role with IRSA or EKS Pod Identity";
        CliError::Usage(format!("there are no credentials for the bucket: {fix}"))
    })?;
    Ok((Store::bucket(&settings, credentials)?, prefix))
}

impl OpenStore for StoreArgs {
    fn open(&self) -> Result<Store, RestoreError> {
        let opened = open_with(self, Duration::ZERO);
        opened.map(|(store, _)| store).map_err(|error| RestoreError::Usage(error_chain(&error)))
    }
}

/// The bucket and the path of `s3://BUCKET/PATH` or `gs://BUCKET/PATH`.
fn split_url(text: &str) -> Option<(&str, &str)> {
    let rest = text.strip_prefix("s3://").or_else(|| text.strip_prefix("gs://"))?;
    Some(rest.trim_end_matches('/').split_once('/').unwrap_or((rest.trim_end_matches('/'), "")))
}

/// The bucket or container, and the prefix.
fn location(args: &StoreArgs) -> Result<(&str, &str), CliError> {
    let given = args.azure_container.as_ref().or(args.gcs_bucket.as_ref()).or(args.s3_bucket.as_ref());
    let given = given.ok_or_else(|| {
        CliError::Usage(
            "no store is named: give --s3-bucket, --azure-container, --gcs-bucket or --folder".to_owned(),
        )
    })?;
    if given.starts_with(if args.gcs_bucket.is_some() { "s3://" } else { "gs://" }) {
        return Err(CliError::Usage(format!(
            "{given} is in another store: use --s3-bucket for s3://, and --gcs-bucket for gs://"
        )));
    }
    match (split_url(given).unwrap_or((given, "")), args.s3_prefix.trim_matches('/')) {
        ((bucket, ""), prefix) => Ok((bucket, prefix)),
        ((bucket, path), prefix) if prefix.is_empty() || prefix == path => Ok((bucket, path)),
        (_, prefix) => {
            Err(CliError::Usage(format!("{given} and --s3-prefix {prefix} name two prefixes: remove one")))
        }
    }
}

/// The value of `--key` or `--latest`, which may be a URL in the store's bucket.
pub(super) fn path<'a>(args: &StoreArgs, given: Option<&'a str>) -> Result<Option<&'a str>, CliError> {
    let Some((bucket, path)) = given.and_then(split_url) else { return Ok(given) };
    if location(args).is_ok_and(|(own, _)| own == bucket) {
        return Ok(Some(path));
    }
    Err(CliError::Usage(format!(
        "{path} is in the bucket {bucket}: name that with --s3-bucket or --gcs-bucket"
    )))
}

/// The period of `--connect-retry`.
pub(super) fn connect_retry(args: &StoreArgs, default: Duration) -> Result<Duration, CliError> {
    let given = args.connect_retry.as_deref().map(|text| duration("--connect-retry", text)).transpose()?;
    Ok(given.unwrap_or(default))
}

fn duration(flag: &str, text: &str) -> Result<Duration, CliError> {
    parse::duration(text)
        .map_err(|found| CliError::Usage(format!("{flag} {text:?}: {}; {}", found.problem, found.fix)))
}

pub(super) fn recipients(args: &EncryptArgs) -> Result<Recipients, CliError> {
    let keys = if args.is_none() { &[] } else { args.encrypt_to.as_slice() };
    Recipients::parse(keys).map_err(|error| CliError::Usage(error.to_string()))
}

pub(super) fn files(
    store: Store,
    prefix: &str,
    args: &IdentityArgs,
    work_dir: &Path,
) -> Result<Files, CliError> {
    let identities = args.identity.as_deref().map(identities).transpose()?.unwrap_or_default();
    Ok(Files::new(store, prefix, identities, work_dir, Box::new(Terminal)))
}

/// The folder of `--latest`, or else that of the cluster `--name` under the prefix.
pub(super) fn folder(
    args: &StoreArgs,
    prefix: &str,
    latest: Option<&str>,
    name: Option<&str>,
) -> Result<String, CliError> {
    match (path(args, latest)?, name) {
        // A URL and a name say where they begin, so the prefix is not tried for them.
        (Some(folder), _) => {
            Ok(if latest == Some(folder) { folder.to_owned() } else { format!("/{folder}") })
        }
        (None, Some(name)) => Ok(format!("/{}", Home::new(prefix, name)?.path())),
        (None, None) => Err(CliError::Usage(
            "name the cluster with --name NAMESPACE/CLUSTER, or its folder with --latest".to_owned(),
        )),
    }
}

/// The files of the store, and the folder that the arguments name.
pub(super) fn source(args: &SourceArgs) -> Result<(Files, String), CliError> {
    let (store, prefix) = open_with(&args.store, Duration::ZERO)?;
    let folder = folder(&args.store, prefix, args.latest.as_deref(), args.name.as_deref())?;
    Ok((
        files(store, prefix, &args.identity, &args.work_dir.clone().unwrap_or_else(std::env::temp_dir))?,
        folder,
    ))
}

fn identities(path: &Path) -> Result<Identities, CliError> {
    if path.to_string_lossy().contains("AGE-SECRET-KEY-") {
        return Err(CliError::Usage("--identity is a private key: pass the name of its file".to_owned()));
    }
    let text = if path.as_os_str() == "-" {
        read_text(io::stdin().take(MAX_IDENTITY_BYTES))
    } else {
        File::open(path).and_then(|file| read_text(file.take(MAX_IDENTITY_BYTES)))
    };
    Identities::parse(&text.map_err(PathError::of(path, "read"))?)
        .map_err(|error| CliError::Usage(error.to_string()))
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Command {
        #[command(flatten)]
        store: StoreArgs,
    }

    #[test]
    fn a_url_names_the_bucket_and_the_prefix() {
        let parse = |flags: &str| Command::parse_from(["x"].into_iter().chain(flags.split(' '))).store;
        for (flags, expected) in [
            ("--s3-bucket=s3://b/p/q/", Some(("b", "p/q"))),
            ("--s3-bucket=s3://b/ --s3-prefix=p", Some(("b", "p"))),
            ("--gcs-bucket=gs://b/p", Some(("b", "p"))),
            ("--s3-bucket=gs://b/p", None),
            ("--s3-bucket=s3://b/p --s3-prefix=q", None),
        ] {
            assert_eq!(location(&parse(flags)).ok(), expected, "{flags}");
        }
        let paths =
            ["p/x", "s3://b/p/x", "s3://c/p/x"].map(|given| path(&parse("--s3-bucket=b"), Some(given)).ok());
        assert_eq!(paths, [Some(Some("p/x")), Some(Some("p/x")), None]);
    }
}
