//! The flags that exclude keys from `--restore-from`.

use bytes::Bytes;
use outrigger_proto::restore::prefix_problem;

use super::Reader;
use crate::config::parse::{self, problem};
use crate::config::run_args::REPEAT_SEPARATOR;
use crate::etcd_file::Exclusions;

const LEASED_KEYS: &str = "restore-exclude-leased-keys";
const PREFIX: &str = "restore-exclude-prefix";

pub(super) fn read(reader: &mut Reader<'_>, has_file: bool) -> Exclusions {
    let leased_keys = reader.with(LEASED_KEYS, false, parse::switch);
    let prefixes = reader.with(PREFIX, Vec::new(), |text| {
        let prefixes: Vec<Bytes> =
            text.split(REPEAT_SEPARATOR).map(|prefix| prefix.to_owned().into()).collect();
        let refusal = prefix_problem(&prefixes).map(|why| problem("it cannot be excluded", &why));
        refusal.map_or(Ok(prefixes), Err)
    });
    for (flag, is_given) in [(LEASED_KEYS, leased_keys), (PREFIX, !prefixes.is_empty())] {
        if is_given && !has_file {
            let text = "it is given without --restore-from";
            reader.wrong(flag, problem(text, "add --restore-from, or leave it out"));
        }
    }
    Exclusions { leased_keys, prefixes }
}
