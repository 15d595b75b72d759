//! `backup verify`: proves that the newest state in a folder, and every point that its archives list, can be restored.

use std::time::Duration;

use futures::{StreamExt as _, TryStreamExt as _};
use outrigger_backup::archive::{Chain, Target, Unseen};
use outrigger_backup::catalog::Catalog;
use outrigger_backup::encryption::KeyError;
use outrigger_backup::history::History;
use outrigger_backup::name::Checksum;
use outrigger_backup::plan::{Refusal, current, plan, predict};
use outrigger_backup::record::Position;
use outrigger_core::mvcc::KeySpace;
use outrigger_core::state_machine::StateMachine as _;
use outrigger_settings::job::Verified;
use tokio::time::{Instant, sleep};

use super::Pending;
use super::error::RestoreError;
use super::files::{Files, is_encrypted, unusable};
use super::options::RestorePoint;
use super::replay::{READS_AT_ONCE, Replayed, spans};
use super::restore::Wanted;
use super::select::refused;

/// A running archiver uploads a commit within 10 s.
pub(super) const ARCHIVER_WAIT: Duration = Duration::from_secs(15);
const LIST_INTERVAL: Duration = Duration::from_secs(2);

/// Restores the newest backup in a folder and replays its archives, in a scratch directory.
pub fn verify<'a>(files: &'a Files, folder: &'a str) -> Pending<'a, Verified> {
    Box::pin(work(files, folder))
}

/// Lists a folder. While a base is ahead of the log, waits for as long as the archiver makes progress toward it.
pub(super) async fn settled_catalog(files: &Files, folder: &str) -> Result<Catalog, RestoreError> {
    let (mut archived, mut since) = (0, Instant::now());
    let mut catalog = files.find(folder).await?;
    loop {
        let behind = current(&catalog)
            .ok()
            .and_then(History::newest_chain)
            .filter(|chain| chain.is_behind() && !chain.segments.is_empty());
        match behind.map(Chain::archived) {
            Some(now) if now > archived => (archived, since) = (now, Instant::now()),
            Some(_) if since.elapsed() < ARCHIVER_WAIT => {}
            Some(_) | None => return Ok(catalog),
        }
        sleep(LIST_INTERVAL).await;
        catalog = files.catalog(&catalog.folder).await?;
    }
}

async fn work(files: &Files, folder: &str) -> Result<Verified, RestoreError> {
    let mut catalog = settled_catalog(files, folder).await?;
    let mut relistings = 0;
    loop {
        let verified = check(files, &mut catalog).await;
        if verified.is_ok() || !files.relist(&mut catalog, &mut relistings).await {
            return verified;
        }
        // The backup that ran the retention has stored a base, which the log may not have reached yet.
        catalog = settled_catalog(files, folder).await?;
    }
}

async fn check(files: &Files, catalog: &mut Catalog) -> Result<Verified, RestoreError> {
    let folder = &catalog.folder.clone();
    let refusal =
        |why: Refusal| if why == Refusal::Empty { unusable(folder, why) } else { refused(folder, &why) };
    let history = current(catalog).map_err(refusal)?;
    if let Some(problem) = history.newest_chain().and_then(Chain::problem) {
        return Err(unusable(&history.folder, problem));
    }
    let key =
        history.newest_backup().ok_or_else(|| unusable(&history.folder, Refusal::Empty))?.file.key.clone();
    let position = restore_backup(files, &key).await?;
    position.inspect(|position| catalog.set_position(&key, *position));
    let history = plan(catalog, None, &[]).map_err(refusal)?.history;
    let mut checksums_only = position.is_none();
    let mut pauses = Vec::new();
    for chain in catalog.histories.iter().flat_map(|it| &it.chains).filter(|chain| !chain.bases.is_empty()) {
        match replay(files, chain).await {
            Err(error) if lacks_key(&error) => {
                checksums_only = true;
                checksums(files, chain).await?;
            }
            replayed => pauses.extend(replayed?),
        }
    }
    if let Some(problem) = predict(catalog, history.id()) {
        return Err(RestoreError::Incomplete(problem));
    }
    let mut verified = if checksums_only {
        format!(
            "verified only the checksums, because no private key was given (--identity, identitySecret): {key}"
        )
    } else {
        format!("restored with matching hashes: {key}")
    };
    if let Some((first, last)) = history.bases().next().zip(history.newest_chain()) {
        verified += &format!(", and the archive from {} to {}", first.point, last.end());
        if history.chains.iter().flat_map(Chain::windows).count() > 1 {
            verified += "; the archive has a gap: see `outrigger backup list --archive`";
        }
        if let Some(segment) = last.segments.iter().max().filter(|_| history.has_encrypted_files())
            && !is_encrypted(&files.store, &segment.key(&last.cluster)).await?
        {
            verified += "; warning: the log is stored in plaintext, although other files are encrypted";
        }
    }
    let last_pause = pauses.last().map(|last| format!("{last} (pauses in all: {})", pauses.len()));
    for warning in history.log_lag().into_iter().chain(last_pause) {
        verified += &format!("; warning: {warning}");
    }
    Ok(Verified { verified, checksums_only })
}

/// Returns `None` if only the checksum could be verified.
async fn restore_backup(files: &Files, key: &str) -> Result<Option<Position>, RestoreError> {
    let scratch = files.scratch()?;
    let to = &scratch.path().join("verified.db");
    let wanted = Wanted::unchecked(RestorePoint::default(), to);
    match files.retrying(async || wanted.download(files, key).await).await.map(|file| file.restored.point()) {
        Ok(point) => Ok(Some(Position { index: point.index, revision: point.revision })),
        Err(error) if lacks_key(&error) && Checksum::of(key).is_some() => Ok(None),
        Err(error) => Err(error),
    }
}

const fn lacks_key(error: &RestoreError) -> bool {
    matches!(error, RestoreError::Key { source: KeyError::Missing, .. })
}

/// Replays from each base to the next, which has the hash that a member computed there. Returns the pauses of the archiver.
async fn replay(files: &Files, chain: &Chain) -> Result<Vec<Unseen>, RestoreError> {
    let hash = |replayed: &Replayed| KeySpace::digest(&replayed.replay.state().view());
    let mut expected = None;
    let mut pauses = Vec::new();
    for (base, end) in spans(chain) {
        let started = Replayed::start(files, base).await?;
        if expected.is_some_and(|expected| expected != hash(&started)) {
            return Err(unusable(&base.file.key, "replaying the log up to this base gives a different hash"));
        }
        // A base may be ahead of the archiver.
        let target = end.index.min(chain.archived());
        let replayed = started.advance(files, chain, Target::Index(target), None).await?;
        if let Some(why) = &replayed.shortfall {
            return Err(RestoreError::Incomplete(format!(
                "{why}. The last reachable point is {}: put the file back, or take a new base and delete the bases up to {}",
                replayed.point, base.file.key
            )));
        }
        expected = (replayed.point.index == end.index).then(|| hash(&replayed));
        pauses.extend(replayed.pauses);
    }
    Ok(pauses)
}

async fn checksums(files: &Files, chain: &Chain) -> Result<(), RestoreError> {
    if let Some((_, end)) = chain.windows().first().filter(|(_, end)| end.index < chain.archived()) {
        return Err(unusable(&chain.cluster, format!("a segment is missing after {end}")));
    }
    let segments = chain.segments.iter().map(|segment| segment.key(&chain.cluster));
    let keys = chain.bases.iter().map(|base| base.file.key.clone()).chain(segments);
    let reads = futures::stream::iter(keys)
        .map(async |key| files.retrying(async || files.read(&key, |_| Ok(())).await.map(drop)).await);
    reads.buffered(READS_AT_ONCE).try_collect().await
}
