//! Which part of reconciliation an error in the spec disables. The other parts continue.

use std::collections::BTreeSet;

use super::Invalid;

/// A part of reconciliation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Part {
    /// Scheduled backups.
    Backups,
    /// Scheduled test restores.
    Verification,
    /// Automatic replacement of volumes.
    Repair,
    /// Changes of the StatefulSet's pod template.
    PodTemplate,
    /// Every change, because every step depends on the name and the number of replicas.
    Everything,
}

impl Invalid {
    fn part(&self) -> Part {
        match self {
            Self::NoName | Self::Replicas { .. } | Self::Learners { .. } => Part::Everything,
            Self::Schedule { .. } | Self::TimeZone(_) => Part::Backups,
            Self::VerifySchedule(_) => Part::Verification,
            Self::Duration { field, .. } | Self::Quantity { field, .. } => match field.split('.').nth(1) {
                Some("backup") => Part::Backups,
                Some("repair") => Part::Repair,
                _ => Part::PodTemplate,
            },
            Self::Revisions { .. }
            | Self::ReservedName { .. }
            | Self::VolumeNameTaken { .. }
            | Self::ManagedVariable { .. }
            | Self::ReservedPort { .. }
            | Self::Singleton { .. }
            | Self::Files { .. }
            | Self::Hostname
            | Self::PerPodVolume { .. }
            | Self::RestoredInit { .. }
            | Self::ArbiterTemplate { .. }
            | Self::NoAccess
            | Self::HostNetwork => Part::PodTemplate,
        }
    }
}

/// Whether one of the errors is in this part.
#[must_use]
pub fn disables(errors: &[Invalid], part: Part) -> bool {
    errors.iter().any(|error| error.part() == part)
}

/// The errors and their consequences, for the status. `is_stopped`: the caller changes nothing at all.
#[must_use]
pub fn describe(errors: &[Invalid], is_stopped: bool) -> String {
    let parts: BTreeSet<Part> =
        if is_stopped { [Part::Everything].into() } else { errors.iter().map(Invalid::part).collect() };
    let consequences = parts.into_iter().map(|part| match part {
        Part::Backups => "scheduled backups are stopped",
        Part::Verification => "backups are not verified",
        Part::Repair => "volumes are not replaced automatically",
        Part::PodTemplate => "pods keep the last valid template",
        Part::Everything => "nothing is changed until the spec is fixed",
    });
    let rest = (!is_stopped).then_some("everything else continues");
    let sentences = errors.iter().map(ToString::to_string).chain(consequences.chain(rest).map(str::to_owned));
    sentences.collect::<Vec<_>>().join("; ")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::cluster::facts::Repair;
    use crate::cluster::validate::read;
    use crate::crd::RaftCluster;

    #[test]
    fn an_error_disables_its_own_part_only() {
        let to = json!({"persistentVolumeClaim": {"claimName": "files"}});
        for (spec, part) in [
            (json!({"backup": {"to": to, "schedule": "0 24 * * *"}}), Part::Backups),
            (json!({"backup": {"to": to, "schedule": "@daily", "timeZone": "Mars/Base"}}), Part::Backups),
            (
                json!({"backup": {"to": to, "schedule": "@daily", "verifySchedule": "weekly"}}),
                Part::Verification,
            ),
            (
                json!({"backup": {"to": to, "verifySchedule": "@daily", "timeZone": "Mars/Base"}}),
                Part::Verification,
            ),
            (json!({"repair": {"unhealthyAfter": "soon"}}), Part::Repair),
            (json!({"consensus": {"electionTimeout": "soon"}}), Part::PodTemplate),
            (json!({"consensus": {"quota": "lots"}}), Part::PodTemplate),
            (json!({"clients": {"maxRequestSize": "lots"}}), Part::PodTemplate),
            (json!({"template": {"spec": {"hostNetwork": true}}}), Part::PodTemplate),
            (json!({"replicas": 2}), Part::Everything),
        ] {
            let (wanted, errors) = read(&RaftCluster::new("orders", serde_json::from_value(spec).unwrap()));
            assert_eq!(errors.iter().map(Invalid::part).collect::<Vec<_>>(), [part], "{errors:?}");
            assert_eq!(wanted.repair == Repair::ByHand, part == Part::Repair, "{errors:?}");
        }
    }
}
