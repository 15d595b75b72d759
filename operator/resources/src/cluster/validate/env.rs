//! Rejects variables in `spec.sidecar.env` for settings that the operator manages.
//!
//! The operator's flag would override such a variable, or the variable would change what the operator relies on.

use outrigger_settings::files::OWNER_VARIABLE;
use outrigger_settings::flags::{CONFIG_VARIABLE, SETTINGS, SetBy};

use super::Invalid;
use crate::crd::SidecarEnvVar;

/// An error for each variable that the operator manages.
pub(super) fn errors(variables: &[SidecarEnvVar]) -> impl Iterator<Item = Invalid> {
    variables.iter().enumerate().filter_map(|(index, variable)| {
        Some(Invalid::ManagedVariable {
            index,
            remedy: remedy(&variable.name)?,
            found: variable.name.clone(),
        })
    })
}

fn remedy(variable: &str) -> Option<String> {
    let set_by = match variable {
        "POD_NAME" => return Some("remove it; $(POD_NAME) is already defined".to_owned()),
        CONFIG_VARIABLE | OWNER_VARIABLE => SetBy::Operator,
        _ => SETTINGS.iter().find(|setting| setting.variable == variable)?.set_by,
    };
    match set_by {
        SetBy::User => None,
        SetBy::Field(field) => Some(format!("use {field}")),
        SetBy::Operator => Some("remove it".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::cluster::validate::read;
    use crate::crd::RaftCluster;

    #[test]
    fn a_managed_variable_is_rejected_with_the_field_that_replaces_it() {
        let names =
            ["OUTRIGGER_CORS", "OUTRIGGER_QUOTA_BYTES", "TZ", "OUTRIGGER_RESTORE_FROM", "OUTRIGGER_NAMES"];
        let spec = json!({"sidecar": {"env": names.map(|name| json!({"name": name, "value": "1"}))}});
        let (_, errors) = read(&RaftCluster::new("orders", serde_json::from_value(spec).unwrap()));
        assert_eq!(
            errors.iter().map(ToString::to_string).collect::<Vec<_>>(),
            [
                "spec.sidecar.env[1].name: the operator manages OUTRIGGER_QUOTA_BYTES: use spec.consensus",
                "spec.sidecar.env[3].name: the operator manages OUTRIGGER_RESTORE_FROM: use spec.replicas and spec.bootstrap",
            ]
        );
    }
}
