//! Reads `spec.application`. An unreadable field is added to `wrong`.

use outrigger_settings::flags;

use super::{Invalid, duration, size};
use crate::crd::ApplicationSpec;

pub(super) fn limit_bytes(spec: &ApplicationSpec, wrong: &mut Vec<Invalid>) -> u64 {
    size("spec.application.limit", (&spec.limit, &ApplicationSpec::default().limit), wrong)
}

/// The default has no flag, because a new flag would restart the pods of existing clusters.
pub(super) fn raise_version_flag(spec: Option<&ApplicationSpec>, wrong: &mut Vec<Invalid>) -> Option<String> {
    let text = spec?.raise_version_after.as_deref()?;
    if text == "never" {
        return Some(flags::APP_RAISE_VERSION_AFTER.with(text));
    }
    let delay =
        duration("spec.application.raiseVersionAfter", text).map_err(|error| wrong.push(error)).ok()?;
    Some(flags::APP_RAISE_VERSION_AFTER.with(format!("{}s", delay.as_secs())))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::cluster::validate::read;
    use crate::crd::RaftCluster;

    #[test]
    fn the_version_delay_is_a_flag_only_if_it_is_set() {
        for (given, expected, errors) in [
            (None, None, 0),
            (Some("never"), Some("never"), 0),
            (Some("1h30m"), Some("5400s"), 0),
            (Some("soon"), None, 1),
        ] {
            let spec = json!({"application": {"raiseVersionAfter": given}});
            let (wanted, wrong) = read(&RaftCluster::new("orders", serde_json::from_value(spec).unwrap()));
            let arguments = wanted.flags("127.0.0.1:2382");
            let found = arguments.iter().find_map(|flag| flags::APP_RAISE_VERSION_AFTER.value_in(flag));
            assert_eq!((found, wrong.len()), (expected, errors), "{given:?}");
        }
    }
}
