//! `backup verify`: proves that the newest backup and its cluster's archive can be restored.

use futures::{StreamExt as _, TryStreamExt as _};
use outrigger_backup::archive::{Catalog, Chain, Target};
use outrigger_backup::encryption::KeyError;
use outrigger_backup::name::Checksum;
use outrigger_backup::succession::cluster_folder;
use outrigger_core::mvcc::KeySpace;
use outrigger_core::state_machine::StateMachine as _;
use serde::Serialize;

use super::error::RestoreError;
use super::files::{Files, unusable};
use super::options::RestorePoint;
use super::replay::{READS_AT_ONCE, Replayed, spans};
use super::restore::{Wanted, chains_of};
use super::{Pending, newest_backup};

/// A successful verification.
#[derive(Debug, Serialize)]
pub struct Verified {
    /// What was verified, as a sentence.
    pub verified: String,
    checksums_only: bool,
}

/// Restores the newest backup in a folder and replays its cluster's archive, in a scratch directory.
pub fn verify<'a>(files: &'a Files, folder: &'a str) -> Pending<'a, Verified> {
    Box::pin(work(files, folder))
}

async fn work(files: &Files, folder: &str) -> Result<Verified, RestoreError> {
    let catalog = Catalog::read(&files.store, folder).await?;
    let key = newest_backup(&catalog)?.ok_or_else(|| {
        unusable(folder, "it has no backup: check the name, or run `outrigger backup save`")
    })?;
    let scratch = files.scratch()?;
    let wanted = Wanted {
        point: RestorePoint::default(),
        sha256: None,
        quota_bytes: None,
        to: &scratch.path().join("verified.db"),
    };
    let mut checksums_only = match wanted.file(files, &key).await {
        Err(error) if lacks_key(&error) && Checksum::of(&key).is_some() => true,
        restored => restored.map(|_| false)?,
    };
    drop(scratch);
    let mut chains = chains_of(&catalog, cluster_folder(&key));
    if let Some(chain) =
        chains.iter().max_by_key(|chain| chain.end().millis).filter(|chain| chain.bases.is_empty())
    {
        return Err(unusable(
            &chain.cluster,
            "the newest part of its archive has no base: run `outrigger backup save --base`",
        ));
    }
    chains.retain(|chain| !chain.bases.is_empty());
    for chain in &chains {
        match replay(files, chain).await {
            Err(error) if lacks_key(&error) => {
                checksums_only = true;
                checksums(files, chain).await?;
            }
            replayed => replayed?,
        }
    }
    let mut verified = if checksums_only {
        format!(
            "verified only the checksums, because no private key was given (--identity, identitySecret): {key}"
        )
    } else {
        format!("restored with matching hashes: {key}")
    };
    if let Some((first, last)) = chains.first().and_then(|chain| chain.bases.first()).zip(chains.last()) {
        verified += &format!(", and the archive from {} to {}", first.point, last.end());
    }
    if chains.len() > 1 {
        verified += "; the archive has a gap: see `outrigger backup list --archive`";
    }
    Ok(Verified { verified, checksums_only })
}

const fn lacks_key(error: &RestoreError) -> bool {
    matches!(error, RestoreError::Key { source: KeyError::Missing, .. })
}

/// Replays from each base to the next, which has the hash that a member computed there.
async fn replay(files: &Files, chain: &Chain) -> Result<(), RestoreError> {
    let hash = |replayed: &Replayed| KeySpace::digest(&replayed.replay.state().view());
    let mut expected = None;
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
                "{why}. The last reachable point is {}",
                replayed.point
            )));
        }
        expected = (replayed.point.index == end.index).then(|| hash(&replayed));
    }
    Ok(())
}

async fn checksums(files: &Files, chain: &Chain) -> Result<(), RestoreError> {
    if let Some((_, end)) = chain.windows().first().filter(|(_, end)| end.index < chain.archived()) {
        return Err(unusable(&chain.cluster, format!("a segment is missing after {end}")));
    }
    let segments = chain.segments.iter().map(|segment| segment.key(&chain.cluster));
    let keys = chain.bases.iter().map(|base| base.file.key.clone()).chain(segments);
    let reads = futures::stream::iter(keys).map(async |key| files.read(&key, |_| Ok(())).await.map(drop));
    reads.buffered(READS_AT_ONCE).try_collect().await
}
