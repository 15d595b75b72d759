//! The settings of a recovery.

use outrigger_core::types::ClusterId;
use outrigger_storage::identity::Retirement;

use super::Reader;
use crate::config::parse::{Problem, problem};

pub(super) fn read(reader: &mut Reader<'_>) -> Retirement {
    let retired: Vec<ClusterId> =
        reader.with("retired-clusters", Vec::new(), |text| text.split(',').map(cluster).collect());
    let resumed = reader.optional("resumed-cluster", cluster);
    if resumed.is_some_and(|resumed| retired.contains(&resumed)) {
        reader.wrong(
            "resumed-cluster",
            problem("it is also in --retired-clusters", "remove it from one of them"),
        );
    }
    Retirement { retired, resumed }
}

fn cluster(text: &str) -> Result<ClusterId, Problem> {
    let id = u64::from_str_radix(text.trim(), 16).ok().filter(|id| *id != 0);
    id.map(ClusterId).ok_or_else(|| {
        problem("it is not a cluster ID", "write the hexadecimal ID that `outrigger status` shows")
    })
}
