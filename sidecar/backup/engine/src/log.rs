//! `backup log`: the changes in an archive, found by replaying it. Values, passwords and commands are never shown.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::RangeInclusive;

use outrigger_backup::archive::{Chain, Point, Target};
use outrigger_backup::catalog::Catalog;
use outrigger_backup::history::History;
use outrigger_backup::plan::{Refusal, current};
use outrigger_core::auth::AuthOp;
use outrigger_core::mvcc::{Event, EventKind, KvOp};
use outrigger_shell::archive::Change;
use outrigger_text::{error_chain, lease_hex};

use super::Pending;
use super::error::RestoreError;
use super::files::{Files, is_unusable, unusable};
use super::options::LogFilter;
use super::replay::{Replayed, spans};
use super::select::refused;
use super::verify::settled_catalog;

/// One action of a log entry.
#[derive(Debug)]
pub struct Row<'a> {
    /// Its time and revision.
    pub point: Point,
    /// Empty if the request had no user.
    pub user: &'a str,
    /// Such as `put` or `lease-grant`.
    pub action: &'a str,
    /// The first key, or a user, role or lease.
    pub subject: &'a [u8],
    /// How many keys or commands.
    pub count: usize,
    /// The number of the first of the application's commands.
    pub command: Option<u64>,
}

/// The archives of a folder, at least one of which has a base.
#[derive(Debug)]
pub struct ChangeLog<'a> {
    files: &'a Files,
    catalog: Catalog,
}

impl<'a> ChangeLog<'a> {
    /// Lists the folder, and fails if nothing in it can be replayed.
    pub fn open(files: &'a Files, folder: &'a str) -> Pending<'a, Self> {
        Box::pin(async move {
            let catalog = settled_catalog(files, folder).await?;
            if catalog.histories.iter().flat_map(History::bases).next().is_none() {
                return Err(unusable(&catalog.folder, Refusal::NoBase));
            }
            current(&catalog).map_err(|why| refused(&catalog.folder, &why))?;
            Ok(Self { files, catalog })
        })
    }

    /// Passes each selected row to `take` as soon as it is found.
    pub fn read(
        self,
        filter: LogFilter<'a>,
        take: &'a mut dyn FnMut(Row<'_>) -> io::Result<()>,
    ) -> Pending<'a, ()> {
        Box::pin(async move { read(self.files, &self.catalog, &filter, take).await })
    }
}

async fn read(
    files: &Files,
    catalog: &Catalog,
    args: &LogFilter<'_>,
    take: &mut dyn FnMut(Row<'_>) -> io::Result<()>,
) -> Result<(), RestoreError> {
    let mut show = |point, change: &Change| rows(args, point, change, take);
    let mut problems = Vec::new();
    let newest = current(catalog).map_err(|why| refused(&catalog.folder, &why))?;
    let chains = catalog.line(newest).into_iter().rev().flat_map(|history| &history.chains);
    for (number, chain) in chains.enumerate() {
        if let Some(first) =
            chain.bases.first().filter(|first| number > 0 && overlaps(args, first.point, first.point))
        {
            files.reporter.note(&format!("a gap or a restore precedes {}", first.point));
        }
        let selected = selected_entries(args, chain);
        for (base, end) in spans(chain) {
            let last = end.index.min(*selected.end());
            // Unlike a segment's, the revision of the next base is exact.
            let is_earlier = end != chain.end() && Some(end.revision) < args.from_revision;
            if is_earlier || last <= base.point.index || last < *selected.start() {
                continue;
            }
            match Replayed::start(files, base).await {
                Ok(started) => {
                    let ended = started.advance(files, chain, Target::Index(last), Some(&mut show)).await?;
                    for pause in &ended.pauses {
                        files.reporter.warn(&format!("{pause}, so they are listed at the later time"));
                    }
                    problems.extend(ended.shortfall);
                }
                Err(error) if is_unusable(&error) => problems.push(error_chain(&error)),
                Err(error) => return Err(error),
            }
        }
    }
    if let Some(chain) = newest.newest_chain() {
        let archived = chain.segments.iter().map(|segment| segment.end).max();
        if let Some(archived) = archived {
            files
                .reporter
                .note(&format!("the archive ends with {archived}; a commit takes up to 10 s to appear"));
        }
        let archived = archived.unwrap_or_default();
        let unlisted =
            if chain.bases.is_empty() { chain.points().min().unwrap_or_default() } else { archived };
        problems.extend(chain.problem().filter(|_| overlaps(args, unlisted, chain.end())));
        if let Some(lag) = newest.log_lag().filter(|_| problems.is_empty()) {
            files.reporter.warn(&lag);
        }
    } else {
        files
            .reporter
            .warn(&format!("the changes of {} are not listed, because it has no archive", newest.describe()));
    }
    if problems.is_empty() {
        return Ok(());
    }
    // Rows were printed already, so it does not start again by itself.
    if files.catalog(&catalog.folder).await.is_ok_and(|later| catalog.has_lost_files_in(&later)) {
        problems = vec!["retention has deleted files meanwhile, so run the command again".to_owned()];
    }
    Err(RestoreError::Incomplete(format!("the list is incomplete: {}", problems.join("; "))))
}

/// The entries that may pass the filter, judging by the names of the segments.
fn selected_entries(args: &LogFilter<'_>, chain: &Chain) -> RangeInclusive<u64> {
    let ends: BTreeMap<u64, Point> = chain.segments.iter().map(|it| (it.end.index, it.end)).collect();
    let revisions: BTreeSet<i64> = ends.values().map(|end| end.revision).collect();
    let selected = chain.segments.iter().filter(|it| {
        let before = ends.get(&it.after).copied().unwrap_or_default();
        let (first, last) = (before.millis.min(it.end.millis), before.millis.max(it.end.millis));
        // The name of a segment that was written while catching up has too low a revision.
        let revision = revisions.range(it.end.revision + 1..).next().copied();
        let end = Point { millis: last, revision: revision.unwrap_or(i64::MAX), ..it.end };
        overlaps(args, Point { millis: first, ..before }, end)
    });
    let (first, last) =
        selected.fold((u64::MAX, 0), |(first, last), it| (first.min(it.after + 1), last.max(it.end.index)));
    first..=last
}

fn overlaps(args: &LogFilter<'_>, from: Point, to: Point) -> bool {
    args.since.is_none_or(|since| since <= to.millis)
        && args.to_time.is_none_or(|until| from.millis <= until)
        && args.from_revision.is_none_or(|first| first <= to.revision)
        && args.to_revision.is_none_or(|last| from.revision <= last)
}

fn rows(
    args: &LogFilter<'_>,
    point: Point,
    change: &Change,
    print: &mut dyn FnMut(Row<'_>) -> io::Result<()>,
) -> io::Result<()> {
    let command = change.command.as_ref();
    let user = command.and_then(|command| command.principal.as_ref()).map_or("", |user| &user.name);
    if !overlaps(args, point, point) || args.by_user.is_some_and(|wanted| wanted != user) {
        return Ok(());
    }
    if args.prefix.is_none()
        && !args.deletes
        && let Some(op) = command.and_then(|command| command.op.as_ref())
        && let Some((action, subject)) = describe(op)
    {
        let count = if let KvOp::AppBatch(batch) = op { batch.commands.len() } else { 1 };
        print(Row {
            point,
            user,
            action,
            subject: subject.as_bytes(),
            count,
            command: change.numbers.clone().next(),
        })?;
    }
    let prefix = args.prefix.unwrap_or_default().as_bytes();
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
                command: None,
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
        KvOp::Amend(_) => ("migrate", String::new()),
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
        | KvOp::RememberKeys(_)
        | KvOp::DeclareLoss(_) => return None,
    })
}
