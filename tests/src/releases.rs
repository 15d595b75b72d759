//! The released commits, and the data that the upgrade tests write with one version and read with another.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, ensure};
use tempfile::TempDir;
use tonic::transport::Channel;

use crate::binaries;
use crate::cluster::CLIENT_PORT;
use crate::etcd_wire::lazy_channel;

pub mod application;
pub mod contents;
pub mod files;
pub mod losses;
pub mod store;
pub mod users;
pub mod writes;

/// The first release.
pub const FIRST: Release = Release { commit: "7259569", features: Features::KeysOnly };
/// The second release, which closes feature level 1.
pub const SECOND: Release = Release { commit: "696bd0b", features: Features::Level1 };
/// The third release, which closes feature level 2.
pub const THIRD: Release = Release { commit: "c27cb4c8", features: Features::Level2 };
/// Version 0.2.0, which closes feature level 3.
pub const FOURTH: Release = Release { commit: "d33a03ca", features: Features::Level3 };
/// Version 0.3.0, which adds singletons, arbiters, history records and archive format 2 without a new feature level.
pub const FIFTH: Release = Release { commit: "a75ce7b6", features: Features::Level3 };
/// Version 0.4.0, which closes feature level 4 and adds a singleton's files.
pub const SIXTH: Release = Release { commit: "7a70a7ce", features: Features::Level4 };
/// Version 0.5.0, which stores a singleton's files in format 2, without a new feature level.
pub const SEVENTH: Release = Release { commit: "1869c9be", features: Features::Level4 };
/// The only release whose binaries are tested: it can be upgraded without a stop, and rolled back to.
pub const PREVIOUS: Release = SEVENTH;
/// All releases, oldest first.
pub const ALL: [Release; 7] = [FIRST, SECOND, THIRD, FOURTH, FIFTH, SIXTH, SEVENTH];

/// Small limits, so that little data fills a WAL segment and triggers a snapshot. Every release has these flags.
pub const SMALL_WAL_FLAGS: [&str; 3] =
    ["--snapshot-every-bytes=1MiB", "--wal-segment-bytes=2MiB", "--max-request-bytes=256KiB"];

/// A released commit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Release {
    /// The abbreviated commit hash.
    pub commit: &'static str,
    /// What it can store.
    pub features: Features,
}

/// What a version can store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Features {
    /// Keys with their history, and cluster metadata.
    KeysOnly,
    /// Also leases, alarms, application state and backups.
    Level1,
    /// Also users and roles, value files, compaction summaries, and the time and seed of application commands.
    Level2,
    /// Also lost values, application versions, batches of commands, and log archives.
    Level3,
    /// Also idempotency keys, the list of arbiters, amendments of a migration, and a singleton's files.
    Level4,
}

impl Release {
    /// Whether this is `other` or a later release.
    #[must_use]
    pub fn is_at_least(self, other: Self) -> bool {
        ALL.into_iter().skip_while(|release| *release != other).any(|release| release == self)
    }

    /// The path of one of its executables; built from git on first use.
    ///
    /// # Errors
    /// When the release cannot be built.
    pub fn program(self, name: &str) -> Result<PathBuf> {
        binaries::released_program(self.commit, name)
    }

    /// The directory of its committed fixtures.
    #[must_use]
    pub fn fixtures(self) -> PathBuf {
        Path::new(env!("CARGO_MANIFEST_DIR")).join("releases").join(self.commit).join("data")
    }

    /// Extracts the fixture `name` into a new folder.
    ///
    /// # Errors
    /// When there is no such fixture.
    pub fn extract(self, name: &str) -> Result<TempDir> {
        let (archive, folder) = (self.fixtures().join(name).with_extension("tar.gz"), tempfile::tempdir()?);
        let status = Command::new("tar").arg("-xzf").arg(&archive).current_dir(folder.path()).status()?;
        ensure!(status.success(), "cannot extract {}", archive.display());
        Ok(folder)
    }
}

fn channel(address: Ipv4Addr) -> Result<Channel> {
    Ok(lazy_channel(SocketAddr::from((address, CLIENT_PORT)))?)
}
