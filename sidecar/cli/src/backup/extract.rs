//! `backup extract`: a line with the number of keys, and then one JSON line for each key. `backup extract-files` writes a directory.

use std::io;

use outrigger_backup::archive::time_text;
use outrigger_connect::prefix_end;
use outrigger_core::mvcc::{KeyRange, KeyValue};
use outrigger_files::Keys;
use outrigger_restore::{Extracted, Summary};
use outrigger_text::lease_hex;
use outrigger_transfer::Export;
use serde_json::{Map, json};

use super::store;
use crate::args::archive::ExtractArgs;
use crate::args::files::ExtractFilesArgs;
use crate::error::CliError;
use crate::files::note_export;
use crate::output::{Output, insert_bytes, note};

pub(super) async fn extract(args: &ExtractArgs, output: &mut Output) -> Result<(), CliError> {
    let (files, folder) = store::source(&args.source)?;
    let first = if args.prefix.is_empty() { "\0".to_owned() } else { args.prefix.clone() };
    let range = KeyRange { key: first.into(), end: prefix_end(args.prefix.as_bytes()) };
    let mut show = |item: Extracted| print(item, output);
    let Summary { count, point } =
        outrigger_restore::extract(&files, &folder, args.point.restore_point(), range, &mut show).await?;
    let keys = if count == 1 { "key" } else { "keys" };
    note(&format!("{count} {keys} with the prefix {:?} extracted as of {point}", args.prefix));
    Ok(())
}

pub(super) async fn extract_files(args: &ExtractFilesArgs) -> Result<(), CliError> {
    let export = Export::new(&args.to.of.election, &args.to.destination)?;
    let mut download = export.download()?;
    let (files, folder) = store::source(&args.source)?;
    let prefix = Keys::of(&args.to.of.election).prefix().to_owned();
    let range = KeyRange { end: prefix_end(prefix.as_bytes()), key: prefix.into() };
    let mut failure = None;
    let mut take = |item: Extracted| {
        let Extracted::Key(KeyValue { key, value, .. }) = item else { return Ok(()) };
        failure = download.push(&key, value.to_vec()).map_err(CliError::Files).err();
        if failure.is_some() { Err(io::ErrorKind::Other.into()) } else { Ok(()) }
    };
    let extracted =
        outrigger_restore::extract(&files, &folder, args.point.restore_point(), range, &mut take).await;
    failure.map_or(Ok(()), Err)?;
    note(&format!("the backup was read as of {}", extracted?.point));
    note_export(&export.finish(download.finish().map_err(CliError::Files)?)?);
    Ok(())
}

fn print(item: Extracted, output: &mut Output) -> io::Result<()> {
    match item {
        Extracted::Summary(Summary { count, point }) => output.json_line(
            &json!({ "keys": count, "revision": point.revision, "time": time_text(point.millis) }),
        ),
        Extracted::Key(KeyValue { key, value, lease, .. }) => {
            let mut line = Map::new();
            insert_bytes(&mut line, "key", &key);
            insert_bytes(&mut line, "value", &value);
            line.extend((lease != 0).then(|| ("lease".to_owned(), json!(lease_hex(lease)))));
            output.json_line(&line)
        }
    }
}
