//! `backup log`: the changes in an archive, found by replaying it. Values, passwords and commands are never shown.

use std::io;

use outrigger_backup::archive::{Catalog, Point, Target, Unreachable, time_text};
use outrigger_core::auth::AuthOp;
use outrigger_core::mvcc::{Event, EventKind, KvOp};
use outrigger_shell::archive::Change;
use serde_json::{Map, json};

use super::files::{Files, is_damage, unusable};
use super::replay::{Replayed, spans};
use crate::cli::args::archive::LogArgs;
use crate::cli::error::CliError;
use crate::cli::kv::lease_hex;
use crate::cli::output::{Format, Output, insert_bytes, note};

struct Row<'a> {
    point: Point,
    user: &'a str,
    action: &'a str,
    /// The first key, or a user, role or lease.
    subject: &'a [u8],
    /// How many keys or commands.
    count: usize,
}

pub(super) async fn log(args: &LogArgs, output: &mut Output) -> Result<(), CliError> {
    let (files, folder) = Files::of(&args.source)?;
    let catalog = Catalog::read(&files.store, &folder).await?;
    if catalog.chains.iter().all(|chain| chain.bases.is_empty()) {
        return Err(unusable(&folder, Unreachable::NoBase));
    }
    if output.format() == Format::Table {
        output.line(&columns(["TIME", "REVISION", "USER", "ACTION", "COUNT", "SUBJECT"]))?;
    }
    let mut show = |point, change: &Change| rows(args, point, change, &mut |row| print(&row, output));
    let mut problems = Vec::new();
    for (number, chain) in catalog.chains.iter().enumerate() {
        if let Some(first) =
            chain.bases.first().filter(|first| number > 0 && overlaps(args, first.point, first.point))
        {
            note(&format!("a gap or a restore precedes {}", first.point));
        }
        // A base is dated when it is complete, so the entries after it may have earlier times.
        for (base, end) in spans(chain).filter(|(base, end)| {
            overlaps(args, Point { millis: base.point.millis - 3_600_000, ..base.point }, *end)
        }) {
            let target = Target::Index(end.index.min(chain.archived()));
            match Replayed::start(&files, base).await {
                Ok(started) => {
                    problems.extend(started.advance(&files, chain, target, Some(&mut show)).await?.shortfall)
                }
                Err(error) if is_damage(&error) => problems.push(error.to_string()),
                Err(error) => return Err(error),
            }
        }
    }
    if let Some(newest) = catalog.chains.last() {
        note(&format!("the archive ends with {}; a commit takes up to 10 s to appear", newest.end()));
    }
    if problems.is_empty() {
        Ok(())
    } else {
        Err(CliError::Incomplete(format!("the list is incomplete: {}", problems.join("; "))))
    }
}

fn overlaps(args: &LogArgs, from: Point, to: Point) -> bool {
    args.since.is_none_or(|since| since <= to.millis)
        && args.to_time.is_none_or(|until| from.millis <= until)
        && args.from_revision.is_none_or(|first| first <= to.revision)
        && args.to_revision.is_none_or(|last| from.revision <= last)
}

fn rows(
    args: &LogArgs,
    point: Point,
    change: &Change,
    print: &mut dyn FnMut(Row<'_>) -> io::Result<()>,
) -> io::Result<()> {
    let command = change.command.as_ref();
    let user = command.and_then(|command| command.principal.as_ref()).map_or("", |user| &user.name);
    if !overlaps(args, point, point) || args.by_user.as_ref().is_some_and(|wanted| wanted != user) {
        return Ok(());
    }
    if args.prefix.is_none()
        && !args.deletes
        && let Some(op) = command.and_then(|command| command.op.as_ref())
        && let Some((action, subject)) = describe(op)
    {
        let count = if let KvOp::AppBatch(batch) = op { batch.commands.len() } else { 1 };
        print(Row { point, user, action, subject: subject.as_bytes(), count })?;
    }
    let prefix = args.prefix.as_deref().unwrap_or_default().as_bytes();
    let deletion = if command.is_some() { "delete" } else { "expire" };
    for (kind, action) in [(EventKind::Put, "put"), (EventKind::Delete, deletion)] {
        let events = change.events.iter().filter(|event| event.kind() == kind);
        let mut keys = events.map(Event::key).filter(|key| key.starts_with(prefix));
        if let Some(subject) = keys.next().filter(|_| !args.deletes || action == "delete") {
            // One entry may expire several leases. A restore can only stop before the first.
            let revision = change.events.first().map_or(point.revision, |first| first.revision().0);
            print(Row {
                point: Point { revision, ..point },
                user,
                action,
                subject,
                count: 1 + keys.count(),
            })?;
        }
    }
    Ok(())
}

/// The action and subject of an operation, apart from the keys that it writes. Housekeeping has none.
fn describe(op: &KvOp) -> Option<(&'static str, String)> {
    Some(match op {
        KvOp::LeaseGrant(grant) => ("lease-grant", lease_hex(grant.id)),
        KvOp::LeaseRevoke(revoke) => ("lease-revoke", lease_hex(revoke.id)),
        KvOp::Compact(compact) => ("compact", compact.revision.to_string()),
        KvOp::AppCommand(_) | KvOp::AppBatch(_) => ("command", String::new()),
        KvOp::SetAppVersion(_) => ("app-version", String::new()),
        KvOp::Auth(auth) => match auth.op.as_ref()? {
            AuthOp::SetEnabled(true) => ("auth-enable", String::new()),
            AuthOp::SetEnabled(false) => ("auth-disable", String::new()),
            AuthOp::AddUser(user) => ("user-add", user.name.clone()),
            AuthOp::DeleteUser(name) => ("user-delete", name.clone()),
            AuthOp::ChangePassword(user) => ("user-passwd", user.name.clone()),
            AuthOp::GrantRole(grant) => ("user-grant", grant.user.clone()),
            AuthOp::RevokeRole(grant) => ("user-revoke", grant.user.clone()),
            AuthOp::AddRole(name) => ("role-add", name.clone()),
            AuthOp::DeleteRole(name) => ("role-delete", name.clone()),
            AuthOp::GrantPermission(grant) => ("role-grant", grant.role.clone()),
            AuthOp::RevokePermission(grant) => ("role-revoke", grant.role.clone()),
            AuthOp::AddToken(_) => return None,
        },
        KvOp::Put(_)
        | KvOp::DeleteRange(_)
        | KvOp::Txn(_)
        | KvOp::SetAlarm(_)
        | KvOp::SetAppLimit(_)
        | KvOp::SaveApp(_)
        | KvOp::AutoCompact(_)
        | KvOp::SkipApp(_)
        | KvOp::DeclareLoss(_) => return None,
    })
}

fn print(&Row { point, user, action, subject, count }: &Row<'_>, output: &mut Output) -> io::Result<()> {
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
            output.json_line(&line)
        }
        Format::Table => {
            let user = if user.is_empty() { "-" } else { user };
            output.line(
                columns([
                    &time,
                    &point.revision.to_string(),
                    user,
                    action,
                    &count.to_string(),
                    &String::from_utf8_lossy(subject),
                ])
                .trim_end(),
            )
        }
    }
}

/// The widths are fixed, because rows are printed as they are found.
fn columns([time, revision, user, action, count, subject]: [&str; 6]) -> String {
    format!("{time:24}  {revision:16}  {user:12}  {action:12}  {count:6}  {subject}")
}
