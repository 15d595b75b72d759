//! `backup fetch`, `backup stage` and `backup verify`: the commands that restore from the store.

use std::path::Path;
use std::time::Duration;

use outrigger_restore::{RunningCluster, Source, StageOptions, UserOptions, Wanted};
use outrigger_settings::job::{self, Saved};
use serde::Serialize;

use super::report::Report;
use super::store::{self, JOB_CONNECT_RETRY};
use crate::args::backup::{FetchArgs, StageArgs, VerifyArgs};
use crate::connect::{self, Endpoints};
use crate::error::CliError;
use crate::output::{Format, Output};

#[derive(Serialize)]
struct Fetched<'a> {
    file: &'a Path,
    #[serde(flatten)]
    saved: Saved,
}

pub(super) async fn fetch(
    endpoints: &Endpoints,
    args: &FetchArgs,
    output: &mut Output,
) -> Result<(), CliError> {
    let report = Report::open(&args.report)?;
    let work = async {
        let (store, prefix) = store::open_with(&args.store, Duration::ZERO)?;
        let beside = args.file.parent().filter(|parent| !parent.as_os_str().is_empty());
        let files = store::files(store, prefix, &args.identity, beside.unwrap_or(Path::new(".")))?;
        let members = args.running_members.iter().map(|member| connect::address("--running-members", member));
        let members = members.collect::<Result<Vec<_>, _>>()?;
        let connect_retry = store::connect_retry(&args.store, Duration::ZERO)?;
        let running =
            (!members.is_empty()).then_some(RunningCluster { endpoints, members: &members, connect_retry });
        let wanted = Wanted {
            point: args.point.restore_point(),
            sha256: args.sha256.as_deref(),
            quota_bytes: args.quota_bytes,
            users: UserOptions { running, ..args.users.options() },
            to: &args.file,
        };
        let folder;
        let from = if let Some(key) = store::path(&args.store, args.key.as_deref())? {
            Source::Key(key)
        } else {
            folder = store::folder(&args.store, prefix, args.latest.as_deref(), args.name.as_deref())?;
            Source::Latest(&folder)
        };
        let saved = outrigger_restore::fetch(&files, from, wanted).await?;
        Ok::<_, CliError>(Fetched { file: &args.file, saved })
    };
    let fetched = report.finish(work.await)?;
    match output.format() {
        Format::Json => output.json(&fetched)?,
        Format::Table => {
            let Fetched { file, saved: Saved { keys, revision, bytes, .. } } = fetched;
            output.line(&format!(
                "{keys} keys at revision {revision}: {bytes} bytes saved at {}",
                file.display()
            ))?;
        }
    }
    Ok(())
}

pub(super) async fn stage(
    endpoints: &Endpoints,
    args: &StageArgs,
    output: &mut Output,
) -> Result<(), CliError> {
    let report = Report::open(&args.report)?;
    let work = async {
        let member = connect::address("--member", &args.member)?;
        let (store, prefix) = store::open(&args.store)?;
        let files = store::files(store, prefix, &args.identity, &args.work_dir)?;
        let folder = store::path(&args.store, args.latest.as_deref())?.unwrap_or_default();
        let options = StageOptions {
            from: store::path(&args.store, args.key.as_deref())?.map_or(Source::Latest(folder), Source::Key),
            point: args.point.restore_point(),
            sha256: args.sha256.as_deref(),
            quota_bytes: args.quota_bytes,
            allow_none: args.allow_none,
            own_folder: args.own_folder.as_deref(),
            users: UserOptions { discarded: &args.discard_cluster_ids, ..args.users.options() },
            member: &member,
            member_id: args.member_id,
            source: args.source.as_deref(),
            work_dir: &args.work_dir,
            connect_retry: store::connect_retry(&args.store, JOB_CONNECT_RETRY)?,
        };
        Ok::<_, CliError>(match outrigger_restore::stage(endpoints, &files, options).await? {
            Some(saved) => job::Report::Saved(Box::new(saved)),
            None => job::Report::NoBackup { folder: folder.to_owned() },
        })
    };
    let done = report.finish(work.await)?;
    if output.format() == Format::Json {
        output.json(&done)?;
    } else if let job::Report::NoBackup { folder } = done {
        output.line(&format!("there is no backup in {folder}: nothing was staged"))?;
    } else if let job::Report::Saved(saved) = done {
        let (Saved { key, revision, keys, bytes, .. }, member) = (*saved, &args.member);
        output.line(&format!(
            "{keys} keys at revision {revision}, {bytes} bytes of {key}: staged at {member}"
        ))?;
    }
    Ok(())
}

pub(super) async fn verify(args: &VerifyArgs, output: &mut Output) -> Result<(), CliError> {
    let report = Report::open(&args.report)?;
    let work = async {
        let (files, folder) = store::source(&args.source)?;
        let done = outrigger_restore::verify(&files, &folder).await?;
        Ok::<_, CliError>(done)
    };
    let done = report.finish(work.await)?;
    match output.format() {
        Format::Json => output.json(&done)?,
        Format::Table => output.line(&done.verified)?,
    }
    Ok(())
}
