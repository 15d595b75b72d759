//! Reads the memory limit and derives the budget from it.

use super::{MIB, Reader, Sizes, capacity};
use crate::api::etcd::Capacity;
use crate::config::Source;
use crate::config::parse::{self, problem};
use crate::memory::{Budget, Demand};

/// Returns the budget and the limits of the client port within it. Client limits that were set explicitly are kept.
pub(super) fn read(reader: &mut Reader<'_>, sizes: &Sizes, has_app: bool) -> (Budget, Capacity) {
    let mut capacity = capacity::read(reader);
    let layers = reader.layers;
    let is_default = |flag| layers.get(flag).is_none_or(|(_, source)| *source == Source::Default);
    let limit = reader.optional("memory-limit", |text| match parse::bytes(text)? {
        // Most likely the unit is missing.
        bytes if (1..MIB).contains(&bytes) => {
            Err(problem("it is less than 1MiB", "write a size such as 256MiB, or 0 for no limit"))
        }
        bytes => Ok(bytes),
    });
    let demand = Demand {
        quota_bytes: sizes.quota,
        app_limit_bytes: has_app.then_some(sizes.app_limit),
        request_bytes: usize::try_from(sizes.request).unwrap_or(0),
        operations_bytes: capacity.operations_bytes(),
    };
    let budget = Budget::new(limit.or(layers.cgroup_limit_bytes()).filter(|bytes| *bytes > 0), &demand);
    capacity.buffers = budget.clients;
    if is_default("max-client-connections") {
        capacity.connections = budget.client_connections;
    }
    if is_default("max-watch-streams") {
        capacity.watch_streams = budget.watch_streams;
    }
    (budget, capacity)
}

#[cfg(test)]
mod tests {
    use crate::config::{Config, ConfigErrors, Layers, RunArgs};

    fn load(cgroup_limit: Option<u64>, variables: &[(&str, &str)]) -> Result<Config, ConfigErrors> {
        let environment = |name: &str| {
            let mut all = variables.iter().chain(&[("NAME", "a"), ("DATA_DIR", "/data")]);
            all.find(|(key, _)| name.strip_prefix("OUTRIGGER_") == Some(key))
                .map(|(_, value)| (*value).to_owned())
        };
        Config::from_layers(&Layers::read(&RunArgs::default(), environment)?.in_cgroup(cgroup_limit))
    }

    #[test]
    fn the_setting_wins_over_the_cgroup_and_zero_means_no_limit() {
        let limit = |cgroup, value| load(cgroup, &[("MEMORY_LIMIT", value)]).unwrap().memory.limit_bytes;
        assert_eq!(limit(None, ""), None);
        assert_eq!(limit(Some(4096), ""), Some(4096), "no cgroup stops a member");
        assert_eq!(limit(Some(128 << 20), "1Gi"), Some(1 << 30));
        assert_eq!(limit(Some(128 << 20), "0"), None);
        let error = load(None, &[("MEMORY_LIMIT", "512")]).unwrap_err().to_string();
        assert!(error.contains("--memory-limit \"512\"") && error.contains("such as 256MiB"), "{error}");
    }

    #[test]
    fn explicit_client_limits_are_not_lowered() {
        let config = load(Some(128 << 20), &[("MAX_CLIENT_CONNECTIONS", "16384")]).unwrap();
        assert_eq!((config.capacity.connections, config.capacity.watch_streams), (16_384, 768));
        assert_eq!(config.capacity.buffers.call_bytes, 8 << 20);
        let config = load(Some(128 << 20), &[("MAX_WATCH_STREAMS", "5000")]).unwrap();
        assert_eq!((config.capacity.connections, config.capacity.watch_streams), (512, 5000));
    }
}
