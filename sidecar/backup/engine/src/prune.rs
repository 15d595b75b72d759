//! Deletes the files that retention gives up.

use futures::{StreamExt as _, TryStreamExt as _};
use outrigger_backup::catalog::Catalog;
use outrigger_backup::retention::{Expired, Retention};
use outrigger_backup::succession::Writer;
use outrigger_backup::{Store, StoreError};
use outrigger_text::error_chain;

use super::now_millis;
use super::options::SaveOptions;

const DELETES_AT_ONCE: usize = 16;

/// Returns warnings about the files that stay. `written` is the new backup, unless the store has refused it.
pub(super) async fn prune(args: &SaveOptions<'_>, writer: &Writer, written: Option<&str>) -> Vec<String> {
    if args.keep.is_none() && args.window_days.is_none() {
        return Vec::new();
    }
    let catalog = match Catalog::read(args.store, args.home.path()).await {
        Ok(catalog) => catalog,
        Err(error) => return vec![format!("old backups stay: {}", error_chain(&error))],
    };
    let Some(own) = catalog.history(&writer.cluster) else { return Vec::new() };
    let covers_replaced =
        args.prune_replaced_clusters && (args.restored || args.take_over) && written.is_some();
    let replaced = if covers_replaced { writer.prunable(&catalog) } else { Vec::new() };
    let retention = Retention { own, replaced: &replaced, written, now: now_millis() / 1000 };
    let mut warnings = Vec::new();
    if let Some(days) = args.window_days
        && let Err(error) = delete_expired(args.store, retention.archive(days)).await
    {
        warnings.push(format!("old files of the archive stay: {}", error_chain(&error)));
    }
    for backup in args.keep.map(|keep| retention.backups(keep)).unwrap_or_default() {
        let position = backup.position.map(|position| position.key(&backup.file.key));
        for key in [&backup.file.key].into_iter().chain(&position) {
            if let Err(error) = delete(args.store, key).await {
                warnings.push(format!("{key} stays: {}", error_chain(&error)));
                break;
            }
        }
    }
    warnings
}

async fn delete_expired(store: &Store, Expired { bases, segments }: Expired) -> Result<(), StoreError> {
    for base in bases {
        delete(store, &base).await?;
    }
    let deletes = futures::stream::iter(segments).map(async |key| delete(store, &key).await);
    deletes.buffer_unordered(DELETES_AT_ONCE).try_collect().await
}

async fn delete(store: &Store, key: &str) -> Result<(), StoreError> {
    match store.delete(key).await {
        Err(StoreError::Missing(_)) => Ok(()),
        deleted => deleted,
    }
}
