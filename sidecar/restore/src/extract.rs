//! `backup extract`: a line with the number of keys, and then one JSON line for each key.

use std::ops::ControlFlow;

use outrigger_backup::archive::{Catalog, time_text};
use outrigger_core::mvcc::{KeyRange, KeyValue, Range};
use serde_json::{Map, json};

use super::files::{Files, unusable};
use super::restore::{archive_end, archive_point};
use crate::cli::args::archive::ExtractArgs;
use crate::cli::error::CliError;
use crate::cli::kv::{lease_hex, prefix_end};
use crate::cli::output::{Output, insert_bytes, note};

pub(super) async fn extract(args: &ExtractArgs, output: &mut Output) -> Result<(), CliError> {
    let (files, folder) = Files::of(&args.source)?;
    let catalog = Catalog::read(&files.store, &folder).await?;
    let replayed = match args.point.target() {
        Some(target) => archive_point(&files, &folder, &catalog, target, &args.point.cluster_ids).await?.0,
        None => archive_end(&files, &folder, &catalog).await?.0,
    };
    replayed.accept(args.point.allow_partial)?;
    let first = if args.prefix.is_empty() { "\0".to_owned() } else { args.prefix.clone() };
    let range = KeyRange { key: first.into(), end: prefix_end(args.prefix.as_bytes()) };
    let lookup = replayed.replay.state().view().lookup(Range { range, ..Range::default() });
    let mut keys = lookup
        .map_err(|error| unusable(&folder, error))?
        .select()
        .map_err(|error| unusable(&folder, error))?;
    let (count, point) = (keys.count(), replayed.point);
    output
        .json_line(&json!({ "keys": count, "revision": point.revision, "time": time_text(point.millis) }))?;
    let mut written = Ok(());
    let read = keys.read_next(|pair| {
        let (KeyValue { key, value, lease, .. }, mut line) = (pair.to_key_value()?, Map::new());
        insert_bytes(&mut line, "key", &key);
        insert_bytes(&mut line, "value", &value);
        line.extend((lease != 0).then(|| ("lease".to_owned(), json!(lease_hex(lease)))));
        written = output.json_line(&line);
        Ok(if written.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) })
    });
    read.map_err(|error| unusable(&folder, error))?;
    written?;
    let keys = if count == 1 { "key" } else { "keys" };
    note(&format!("{count} {keys} with the prefix {:?} extracted as of {point}", args.prefix));
    Ok(())
}
