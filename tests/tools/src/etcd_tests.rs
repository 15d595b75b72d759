//! etcd's own end-to-end tests against members of Outrigger: an `etcd` for their framework, and the verdict on what they report.

pub mod report;
pub mod stand_in;
