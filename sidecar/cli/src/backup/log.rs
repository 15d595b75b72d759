//! `backup log`: a line for each change in an archive.

use std::io;

use outrigger_backup::archive::time_text;
use outrigger_restore::{ChangeLog, LogFilter, Row};
use serde_json::{Map, json};

use super::store;
use crate::args::archive::LogArgs;
use crate::error::CliError;
use crate::output::{Format, Output, insert_bytes};

pub(super) async fn log(args: &LogArgs, output: &mut Output) -> Result<(), CliError> {
    let (files, folder) = store::source(&args.source)?;
    let changes = ChangeLog::open(&files, &folder).await?;
    if output.format() == Format::Table {
        output.line(&columns(["TIME", "REVISION", "USER", "ACTION", "COUNT", "SUBJECT"]))?;
    }
    let filter = LogFilter {
        since: args.since,
        to_time: args.to_time,
        from_revision: args.from_revision,
        to_revision: args.to_revision,
        by_user: args.by_user.as_deref(),
        prefix: args.prefix.as_deref(),
        deletes: args.deletes,
    };
    let mut show = |row: Row<'_>| print(&row, output);
    changes.read(filter, &mut show).await?;
    Ok(())
}

fn print(
    &Row { point, user, action, subject, count, command }: &Row<'_>,
    output: &mut Output,
) -> io::Result<()> {
    let time = time_text(point.millis);
    match output.format() {
        Format::Json => {
            let fields = [
                ("time", json!(time)),
                ("revision", json!(point.revision)),
                ("user", json!(user)),
                ("action", json!(action)),
                ("count", json!(count)),
            ];
            let mut line = Map::from_iter(fields.map(|(name, value)| (name.to_owned(), value)));
            insert_bytes(&mut line, "subject", subject);
            line.extend(command.map(|number| ("command".to_owned(), json!(number))));
            output.json_line(&line)
        }
        Format::Table => {
            let subject = match command {
                Some(first) if count > 1 => format!("{first}-{}", first + count as u64 - 1),
                Some(only) => only.to_string(),
                None => String::from_utf8_lossy(subject).into_owned(),
            };
            let user = if user.is_empty() { "-" } else { user };
            output.line(
                columns([&time, &point.revision.to_string(), user, action, &count.to_string(), &subject])
                    .trim_end(),
            )
        }
    }
}

/// The widths are fixed, because rows are printed as they are found.
fn columns([time, revision, user, action, count, subject]: [&str; 6]) -> String {
    format!("{time:24}  {revision:16}  {user:12}  {action:12}  {count:6}  {subject}")
}
