//! The text form of steps, which replays a soak: `0:template 5:kill-pod:primary; 0:rollback`.
//!
//! A step is its start in seconds, its kind and its arguments. Spaces separate steps, and semicolons separate rounds.

use std::fmt;
use std::str::FromStr;

use anyhow::{Context, Error, Result, bail, ensure};

use super::plan::{Action, Role, Round, Step};

/// Rounds, in the order in which they run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Script(pub(crate) Vec<Round>);

impl fmt::Display for Script {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&self.0.iter().map(Round::to_string).collect::<Vec<_>>().join("; "))
    }
}

impl FromStr for Script {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        text.split(';').map(str::parse).collect::<Result<_>>().map(Self)
    }
}

impl fmt::Display for Round {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&self.0.iter().map(Step::to_string).collect::<Vec<_>>().join(" "))
    }
}

impl FromStr for Round {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let parse = |step: &str| {
            step.parse()
                .with_context(|| format!("{step:?} is not a step; docs/internals/testing.md lists them"))
        };
        let steps = text.split_whitespace().map(parse).collect::<Result<Vec<_>>>()?;
        ensure!(!steps.is_empty(), "a round has no step: remove the extra semicolon");
        Ok(Self(steps))
    }
}

impl fmt::Display for Step {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}:", self.after_seconds)?;
        match self.action {
            Action::Scale { replicas } => write!(out, "scale:{replicas}"),
            Action::Learners { count } => write!(out, "learners:{count}"),
            Action::Image => write!(out, "image"),
            Action::BadImage { seconds } => write!(out, "bad-image:{seconds}"),
            Action::Template => write!(out, "template"),
            Action::Tls => write!(out, "tls"),
            Action::StorageClass => write!(out, "storage-class"),
            Action::Hibernate { seconds } => write!(out, "hibernate:{seconds}"),
            Action::Backup => write!(out, "backup"),
            Action::Rollback => write!(out, "rollback"),
            Action::RollbackToTime { rounds } => write!(out, "rollback-to-time:{rounds}"),
            Action::LoseNamespace => write!(out, "lose-namespace"),
            Action::Recreate => write!(out, "recreate"),
            Action::KillPod { role } => write!(out, "kill-pod:{role}"),
            Action::KillSidecar { role } => write!(out, "kill-sidecar:{role}"),
            Action::FreezeSidecar { role, seconds } => write!(out, "freeze-sidecar:{role}:{seconds}"),
            Action::CutNode { role, seconds } => write!(out, "cut-node:{role}:{seconds}"),
            Action::KillOperator => write!(out, "kill-operator"),
            Action::StopOperator { seconds } => write!(out, "stop-operator:{seconds}"),
            Action::RefusePods => write!(out, "refuse-pods"),
            Action::LagStandby { seconds } => write!(out, "lag-standby:{seconds}"),
        }
    }
}

impl FromStr for Step {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let (after_seconds, action) = text.split_once(':').context("it has no start")?;
        let action = match action.split(':').collect::<Vec<_>>()[..] {
            ["scale", replicas] => Action::Scale { replicas: replicas.parse()? },
            ["learners", count] => Action::Learners { count: count.parse()? },
            ["image"] => Action::Image,
            ["bad-image", seconds] => Action::BadImage { seconds: seconds.parse()? },
            ["template"] => Action::Template,
            ["tls"] => Action::Tls,
            ["storage-class"] => Action::StorageClass,
            ["hibernate", seconds] => Action::Hibernate { seconds: seconds.parse()? },
            ["backup"] => Action::Backup,
            ["rollback"] => Action::Rollback,
            ["rollback-to-time", rounds] => Action::RollbackToTime { rounds: rounds.parse()? },
            ["lose-namespace"] => Action::LoseNamespace,
            ["recreate"] => Action::Recreate,
            ["kill-pod", role] => Action::KillPod { role: role.parse()? },
            ["kill-sidecar", role] => Action::KillSidecar { role: role.parse()? },
            ["freeze-sidecar", role, seconds] => {
                Action::FreezeSidecar { role: role.parse()?, seconds: seconds.parse()? }
            }
            ["cut-node", role, seconds] => Action::CutNode { role: role.parse()?, seconds: seconds.parse()? },
            ["kill-operator"] => Action::KillOperator,
            ["stop-operator", seconds] => Action::StopOperator { seconds: seconds.parse()? },
            ["refuse-pods"] => Action::RefusePods,
            ["lag-standby", seconds] => Action::LagStandby { seconds: seconds.parse()? },
            _ => bail!("unknown kind, or wrong number of arguments"),
        };
        Ok(Self { after_seconds: after_seconds.parse()?, action })
    }
}

impl fmt::Display for Role {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(match self {
            Self::Primary => "primary",
            Self::Synchronous => "sync",
            Self::Asynchronous => "async",
            Self::RaftLeader => "raft-leader",
        })
    }
}

impl FromStr for Role {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let roles = [Self::Primary, Self::Synchronous, Self::Asynchronous, Self::RaftLeader];
        roles.into_iter().find(|role| role.to_string() == text).context("unknown role")
    }
}

#[cfg(test)]
mod tests {
    use super::super::plan::Generator;
    use super::*;

    #[test]
    fn printed_steps_parse_to_the_same_steps() {
        for seed in 0..20 {
            let script = Script(Generator::new(seed).take(30).collect());
            assert_eq!(script.to_string().parse::<Script>().unwrap(), script);
        }
    }

    #[test]
    fn a_mistyped_step_is_named() {
        for step in ["template", "0:scale", "0:kill-pod:boss", "x:tls", "0:tls:1"] {
            let error = format!("0:backup; {step}").parse::<Script>().unwrap_err();
            assert!(error.to_string().contains(step), "{error}");
        }
        assert!("0:backup;".parse::<Script>().is_err());
    }
}
