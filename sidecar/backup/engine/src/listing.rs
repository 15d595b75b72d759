//! Finds the folder that a user has named, and repeats an operation whose listing was outdated by retention.

use outrigger_backup::catalog::Catalog;
use outrigger_backup::name::{cluster_ids, under};

use super::error::RestoreError;
use super::files::Files;

/// Retention runs with each backup, so it rarely overtakes one operation twice.
const MAX_RELISTINGS: usize = 3;

impl Files {
    /// Lists the folder that `--latest` or `--name` means.
    ///
    /// A path may begin at the top of the store or at its prefix, and may end with a cluster ID in any spelling. A leading slash means the top.
    pub(super) async fn find(&self, path: &str) -> Result<Catalog, RestoreError> {
        let mut found = self.catalog(path).await?;
        for other in other_meanings(&self.prefix, path) {
            let other = match self.catalog(&other).await {
                Ok(other) if !other.histories.is_empty() => other,
                Err(error) if error.is_temporary() => return Err(error),
                // The credentials may be valid for the first meaning alone.
                Ok(_) | Err(_) => continue,
            };
            if !found.histories.is_empty() {
                return Err(RestoreError::Usage(format!(
                    "{path:?} is ambiguous, because there are backups in both {0} and {1}: set --latest (restoreFrom.from.latest) to /{1} or /{0}",
                    found.folder, other.folder
                )));
            }
            found = other;
        }
        Ok(found)
    }

    /// Lists the folder again after a failure. Returns true if retention has deleted files meanwhile, so that another attempt may succeed.
    pub(super) async fn relist(&self, catalog: &mut Catalog, relistings: &mut usize) -> bool {
        *relistings += 1;
        let Ok(later) = self.catalog(&catalog.folder).await else { return false };
        let is_outdated = *relistings <= MAX_RELISTINGS && catalog.has_lost_files_in(&later);
        if is_outdated {
            self.reporter.note("files were deleted since the folder was listed: starting again");
            *catalog = later;
        }
        is_outdated
    }
}

fn other_meanings(prefix: &str, path: &str) -> Vec<String> {
    let given = path.trim_matches('/');
    let mut meanings = vec![given.to_owned()];
    if let Some((home, id)) = given.rsplit_once('/') {
        meanings.extend(cluster_ids(id).iter().map(|id| under(home, id)));
    }
    if !path.starts_with('/') && !given.is_empty() {
        meanings.extend(Vec::from_iter(meanings.iter().map(|meaning| under(prefix, meaning))));
    }
    meanings.sort();
    meanings.dedup();
    meanings.retain(|meaning| meaning != given);
    meanings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_may_omit_the_prefix_and_the_zeros_of_an_id() {
        assert!(other_meanings("", "shop/db/00000000000000ab").is_empty());
        assert!(other_meanings("prod", "/shop/orders").is_empty());
        assert_eq!(other_meanings("prod/", "shop/orders/"), ["prod/shop/orders"]);
        assert_eq!(other_meanings("", "shop/orders/0xAB"), ["shop/orders/00000000000000ab"]);
    }
}
