//! Where a setting's value comes from: flag, environment, file, default, in this order.

use std::collections::BTreeMap;

use outrigger_settings::flags::{CONFIG_VARIABLE, SETTINGS, Setting};
use outrigger_settings::pod;

use super::run_args::{REPEAT_SEPARATOR, REPEATABLE, RunArgs};
use super::{ConfigError, ConfigErrors};

/// Where a value came from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Source {
    /// The command line.
    Flag,
    /// The environment variable of this name.
    Environment(String),
    /// The file at this path.
    File(String),
    /// The setting's default.
    Default,
}

impl std::fmt::Display for Source {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Flag => f.write_str("the command line"),
            Self::Environment(name) => write!(f, "${name}"),
            Self::File(path) => f.write_str(path),
            Self::Default => f.write_str("the default"),
        }
    }
}

/// Every setting's value and where it came from.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Layers {
    values: BTreeMap<&'static str, (String, Source)>,
    cgroup_limit_bytes: Option<u64>,
    is_in_operators_pod: bool,
}

impl Layers {
    /// Takes each setting from the first source that has it; `environment` looks up one variable.
    ///
    /// # Errors
    /// When the file cannot be read, is no flat map, or has unknown keys.
    pub fn read(args: &RunArgs, environment: impl Fn(&str) -> Option<String>) -> Result<Self, ConfigErrors> {
        let path = args.file.clone().or_else(|| environment(CONFIG_VARIABLE));
        let file = match &path {
            Some(path) => {
                let text =
                    std::fs::File::open(path).and_then(outrigger_text::read_text).map_err(|error| {
                        ConfigErrors(vec![ConfigError::UnreadableFile {
                            path: path.clone(),
                            problem: error.to_string(),
                        }])
                    })?;
                parse_file(path, &text)?
            }
            None => BTreeMap::new(),
        };
        let mut values = BTreeMap::new();
        for setting in SETTINGS {
            let flag = setting.flag;
            let name = setting.variable.to_owned();
            let found = (args.flags.get(flag).map(|value| (value.clone(), Source::Flag)))
                // Manifests write an empty variable for a setting that is not set. With this one a cluster would be founded without its keys.
                .or_else(|| {
                    let value =
                        environment(&name).filter(|value| !value.is_empty() || flag == "restore-from")?;
                    Some((value, Source::Environment(name)))
                })
                .or_else(|| {
                    let value = file.get(flag)?;
                    Some((value.clone(), Source::File(path.clone().unwrap_or_default())))
                })
                .or_else(|| setting.default.map(|value| (value.to_owned(), Source::Default)));
            if let Some(found) = found {
                values.insert(flag, found);
            }
        }
        Ok(Self {
            values,
            cgroup_limit_bytes: None,
            is_in_operators_pod: pod::is_built_by_operator(environment),
        })
    }

    /// The same settings for a process whose cgroup has this memory limit, which is the default of `--memory-limit`.
    #[must_use]
    pub fn in_cgroup(self, cgroup_limit_bytes: Option<u64>) -> Self {
        Self { cgroup_limit_bytes, ..self }
    }

    pub(super) const fn cgroup_limit_bytes(&self) -> Option<u64> {
        self.cgroup_limit_bytes
    }

    pub(super) const fn is_in_operators_pod(&self) -> bool {
        self.is_in_operators_pod
    }

    pub(super) fn is_default(&self, flag: &str) -> bool {
        matches!(self.get(flag), Some((_, Source::Default)))
    }

    /// A setting's value and its source.
    #[must_use]
    pub fn get(&self, flag: &str) -> Option<(&str, &Source)> {
        self.values.get(flag).map(|(value, source)| (value.as_str(), source))
    }
}

fn parse_file(path: &str, text: &str) -> Result<BTreeMap<&'static str, String>, ConfigErrors> {
    let malformed =
        |problem: String| ConfigErrors(vec![ConfigError::MalformedFile { path: path.to_owned(), problem }]);
    let value: serde_yaml::Value =
        serde_yaml::from_str(text).map_err(|error| malformed(error.to_string()))?;
    let map = match value {
        serde_yaml::Value::Mapping(map) => map,
        // An empty file sets nothing.
        serde_yaml::Value::Null => return Ok(BTreeMap::new()),
        serde_yaml::Value::Bool(_)
        | serde_yaml::Value::Number(_)
        | serde_yaml::Value::String(_)
        | serde_yaml::Value::Sequence(_)
        | serde_yaml::Value::Tagged(_) => return Err(malformed("it is not a map of settings".to_owned())),
    };
    let mut values = BTreeMap::new();
    let mut errors = Vec::new();
    for (key, value) in &map {
        let Some(key) = key.as_str() else {
            errors.extend(malformed(format!("the key {key:?} is not a text")).0);
            continue;
        };
        if key == "client-transport-security" {
            errors.extend(
                malformed(format!("the settings in etcd's section `{key}` belong at the top level")).0,
            );
            continue;
        }
        let Some(setting) = SETTINGS.iter().find(|setting| setting.flag == key) else {
            errors.push(ConfigError::UnknownKey {
                path: path.to_owned(),
                key: key.to_owned(),
                nearest: nearest(key),
            });
            continue;
        };
        // etcd's file has `cipher-suites` as a list.
        let text = match (value.as_sequence(), setting.value_name) {
            (Some(items), "LIST") => joined(items, ",").map(Some),
            (Some(items), REPEATABLE) if items.is_empty() => Some(None),
            (Some(items), REPEATABLE) => joined(items, REPEAT_SEPARATOR).map(Some),
            _ => scalar(value),
        };
        match text {
            Some(Some(text)) => {
                values.insert(setting.flag, text);
            }
            Some(None) => {}
            None => errors.extend(malformed(format!("`{key}` is a list or a map, not one value")).0),
        }
    }
    if errors.is_empty() { Ok(values) } else { Err(ConfigErrors(errors)) }
}

/// Scalars as one text, as a flag has them; `None` if an item is not a scalar.
fn joined(items: &[serde_yaml::Value], separator: &str) -> Option<String> {
    let items: Option<Vec<String>> = items.iter().map(|item| scalar(item).flatten()).collect();
    Some(items?.join(separator))
}

/// A scalar as text; `Some(None)` for null, `None` for what is no scalar.
fn scalar(value: &serde_yaml::Value) -> Option<Option<String>> {
    match value {
        serde_yaml::Value::Null => Some(None),
        serde_yaml::Value::Bool(value) => Some(Some(value.to_string())),
        serde_yaml::Value::Number(value) => Some(Some(value.to_string())),
        serde_yaml::Value::String(value) => Some(Some(value.clone())),
        serde_yaml::Value::Sequence(_) | serde_yaml::Value::Mapping(_) | serde_yaml::Value::Tagged(_) => None,
    }
}

/// The setting with the fewest edits between its flag and `key`.
fn nearest(key: &str) -> &'static str {
    let distance = |setting: &&Setting| strsim::levenshtein(key, setting.flag);
    SETTINGS.iter().min_by_key(distance).map_or("name", |setting| setting.flag)
}
