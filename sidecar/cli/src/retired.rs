//! `retired list` and `retired delete`: the data directories that recoveries have left on a volume.

use std::path::Path;

use outrigger_storage::fs::RealFs;
use outrigger_storage::identity::{DataDir, delete_retired, retired_dirs};

use super::error::CliError;
use crate::output::{Format, Output};

pub(super) fn list(dir: &Path, output: &mut Output) -> Result<(), CliError> {
    let dirs = retired_dirs(&RealFs, dir)?;
    match output.format() {
        Format::Json => output.json(&dirs)?,
        Format::Table => dirs.iter().try_for_each(|dir| output.line(&dir.display().to_string()))?,
    }
    Ok(())
}

/// Deletes them all, unless a recovery may still need them.
pub(super) fn delete(dir: &Path, output: &mut Output) -> Result<(), CliError> {
    if DataDir::load(&RealFs, dir)?.and_then(|identity| identity.cluster).is_none() {
        return Err(CliError::Usage(format!(
            "{} belongs to no cluster, so a recovery may still need the retired data: wait until this member has joined",
            dir.display()
        )));
    }
    let dirs = retired_dirs(&RealFs, dir)?;
    for retired in &dirs {
        delete_retired(&RealFs, retired)?;
        if output.format() == Format::Table {
            output.line(&format!("deleted {}", retired.display()))?;
        }
    }
    if output.format() == Format::Json {
        output.json(&dirs)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use outrigger_core::types::{ClusterId, MemberId};

    use super::*;

    #[test]
    fn retired_data_is_deleted_only_after_the_member_has_joined_a_cluster() {
        let volume = tempfile::tempdir().unwrap();
        let [dir, retired, other] =
            ["data", "data-000000000000000a", "data-mine"].map(|name| volume.path().join(name));
        std::fs::create_dir(&retired).unwrap();
        std::fs::create_dir(&other).unwrap();
        let mut opened = DataDir::open(RealFs::shared(), &dir, MemberId(1)).unwrap();
        let mut output = Output::to(Box::new(std::io::sink()), Format::Table);
        assert!(delete(&dir, &mut output).is_err() && retired.exists());
        opened.set_cluster(ClusterId(0xb)).unwrap();
        delete(&dir, &mut output).unwrap();
        assert!(!retired.exists() && other.exists() && dir.exists());
    }
}
