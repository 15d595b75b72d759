//! Adds damage to value files to two seeds in seven. One of the two also loses values for good.

use crate::random::Random;
use crate::schedule::{Fault, Kind, ValueFault};

const PURPOSE: u64 = 0x5c4e_da3a;

/// The draws are separate, so a seed's other faults stay as they are.
pub(super) fn faults(seed: u64, end_ms: u64, pods: u8) -> Vec<Fault> {
    let kinds = match seed % 7 {
        2 => 16,
        3 => 8,
        _ => return Vec::new(),
    };
    let mut random = Random::new(seed, PURPOSE);
    let (mut faults, mut at_ms) = (Vec::new(), random.within(15_000, 30_000));
    while at_ms < end_ms {
        let (pod, stopped) = (random.below(pods.into()) as u8, random.chance(500));
        let fault = match random.below(kinds) {
            0 | 1 => ValueFault::Scattered,
            2 => ValueFault::LostFile { pod, stopped },
            3 => ValueFault::TruncatedFile { pod, stopped },
            4 => ValueFault::HungReads { pod, ms: random.within(200, 15_000) as u32 },
            5 | 6 => ValueFault::LastCopy,
            7 => ValueFault::UnappliedCopy,
            _ => ValueFault::NoCopy,
        };
        faults.push(Fault { at_ms, kind: Kind::Values(fault) });
        at_ms += random.within(500, 25_000);
    }
    faults
}
