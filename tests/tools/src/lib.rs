//! The code of the `chaos` and `etcd-tests` binaries.
//!
//! They have a package of their own because cargo builds every binary of a package before that package's integration tests.

pub mod chaos;
pub mod etcd_tests;
pub mod watchers;
