//! The flags of `outrigger run`, made from the table of settings.

use std::collections::BTreeMap;

use clap::{Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches};
use outrigger_settings::flags::SETTINGS;

/// The `value_name` of a setting whose flag can be repeated.
pub(super) const REPEATABLE: &str = "PREFIX";
/// Separates the values of a repeated flag. A value may contain a comma, but no argument contains NUL.
pub(super) const REPEAT_SEPARATOR: &str = "\0";

/// The settings as the command line gave them, and the file's path.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RunArgs {
    /// What was given, by flag.
    pub flags: BTreeMap<&'static str, String>,
    /// `--config`.
    pub file: Option<String>,
}

impl Args for RunArgs {
    fn augment_args(command: Command) -> Command {
        let file = Arg::new("config").long("config").value_name("FILE").help(
            "YAML file of settings, keys as the flags without their dashes; flags win over the environment, the \
             environment over the file [env: OUTRIGGER_CONFIG]",
        );
        let args = SETTINGS.iter().map(|setting| {
            let default = setting.default.map(|value| format!(" [default: {value}]")).unwrap_or_default();
            let help = format!("{}{default} [env: {}]", setting.help, setting.variable);
            let action = if setting.value_name == REPEATABLE { ArgAction::Append } else { ArgAction::Set };
            let arg = Arg::new(setting.flag).long(setting.flag).help(help).action(action);
            if setting.value_name.is_empty() {
                arg.num_args(0..=1).require_equals(true).default_missing_value("true").value_name("BOOL")
            } else {
                arg.value_name(setting.value_name).allow_negative_numbers(true)
            }
        });
        command.arg(file).args(args)
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for RunArgs {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let mut args = Self::default();
        args.update_from_arg_matches(matches)?;
        Ok(args)
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        for setting in SETTINGS {
            if let Some(values) = matches.get_many::<String>(setting.flag) {
                self.flags.insert(setting.flag, values.cloned().collect::<Vec<_>>().join(REPEAT_SEPARATOR));
            }
        }
        if let Some(path) = matches.get_one::<String>("config") {
            self.file = Some(path.clone());
        }
        Ok(())
    }
}
