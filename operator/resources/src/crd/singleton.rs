//! `spec.singleton`: a container whose command runs in one pod at a time.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::leader_service::{LeaderServicePort, LeaderServiceSpec};

/// The name is fixed, because a rolling update from one name to another would elect two leaders.
pub const ELECTION: &str = "outrigger.dev/singleton";

/// Runs a container's command in one pod at a time.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct SingletonSpec {
    /// The name of a container in `spec.template`. It must have a `command`.
    #[schemars(length(min = 1, max = 63))]
    pub container: String,
    /// How long the standbys wait for an unreachable leader. Defaults to five election timeouts, and at least 5.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 2, max = 3600))]
    pub ttl_seconds: Option<i32>,
}

impl SingletonSpec {
    /// The container in a pod template, with its position.
    #[must_use]
    pub fn find<'a>(&self, template: &'a Value) -> Option<(usize, &'a Value)> {
        let mut containers = template.pointer("/spec/containers")?.as_array()?.iter().enumerate();
        containers.find(|(_, container)| container.get("name").is_some_and(|name| *name == *self.container))
    }

    /// Makes a leader Service follow the election. Its ports default to the container's.
    pub(super) fn complete(&self, mut service: LeaderServiceSpec, template: &Value) -> LeaderServiceSpec {
        if service.ports.is_empty() {
            let ports = self.find(template).and_then(|(_, container)| container.get("ports")?.as_array());
            service.ports = ports.into_iter().flatten().filter_map(service_port).collect();
        }
        LeaderServiceSpec { election: Some(ELECTION.to_owned()), ..service }
    }
}

fn service_port(of_container: &Value) -> Option<LeaderServicePort> {
    let text = |key: &str| of_container.get(key)?.as_str().map(str::to_owned);
    let port = i32::try_from(of_container.get("containerPort")?.as_i64()?).ok()?;
    let protocol = text("protocol").unwrap_or_else(|| "TCP".to_owned());
    let name = text("name").unwrap_or_else(|| format!("{}-{port}", protocol.to_lowercase()));
    Some(LeaderServicePort {
        name: Some(name),
        port,
        protocol: Some(protocol),
        ..LeaderServicePort::default()
    })
}
