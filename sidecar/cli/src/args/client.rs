//! etcdctl's flags for TLS and authentication on the client port.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fmt;

use clap::builder::{NonEmptyStringValueParser, TypedValueParser};
use clap::parser::ValueSource;
use clap::{Arg, Args, Command};
use outrigger_connect::ClientOptions;

/// The help's heading for these flags.
const HEADING: &str = "TLS and authentication on the client port";

/// The values are plain strings, checked only where they are used: `run` must start whatever etcdctl's variables hold.
#[derive(Clone, Default, Args)]
pub(crate) struct ClientArgs {
    /// CA certificates to verify the server with; turns TLS on unless the endpoint says http:// [default: the system's]
    #[arg(long, value_name = "FILE", global = true, help_heading = HEADING, env = "ETCDCTL_CACERT")]
    #[arg(value_parser = FileName)]
    pub(crate) cacert: Option<String>,

    /// Client certificate
    #[arg(long, value_name = "FILE", global = true, help_heading = HEADING, env = "ETCDCTL_CERT")]
    #[arg(value_parser = FileName)]
    pub(crate) cert: Option<String>,

    /// Private key of --cert
    #[arg(long = "key", value_name = "FILE", global = true, help_heading = HEADING, env = "ETCDCTL_KEY")]
    #[arg(value_parser = FileName)]
    pub(crate) cert_key: Option<String>,

    /// Use TLS without verifying the server's certificate
    #[arg(long, value_name = "BOOL", global = true, help_heading = HEADING, env = "ETCDCTL_INSECURE_SKIP_TLS_VERIFY")]
    #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub(crate) insecure_skip_tls_verify: Option<String>,

    /// User to authenticate as; without a password, it is read from standard input
    #[arg(long, value_name = "NAME[:PASSWORD]", global = true, help_heading = HEADING)]
    #[arg(env = "ETCDCTL_USER", hide_env_values = true)]
    pub(crate) user: Option<String>,

    /// Password of --user, which is then only a name
    #[arg(long, value_name = "PASSWORD", global = true, help_heading = HEADING, allow_hyphen_values = true)]
    #[arg(env = "ETCDCTL_PASSWORD", hide_env_values = true)]
    pub(crate) password: Option<String>,
}

impl fmt::Debug for ClientArgs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClientArgs")
            .field("cacert", &self.cacert)
            .field("cert", &self.cert)
            .finish_non_exhaustive()
    }
}

impl From<ClientArgs> for ClientOptions {
    fn from(args: ClientArgs) -> Self {
        let ClientArgs { cacert, cert, cert_key, insecure_skip_tls_verify, user, password } = args;
        Self { cacert, cert, cert_key, insecure_skip_tls_verify, user, password, files: BTreeMap::new() }
    }
}

/// As in etcdctl, the variable may be empty but the flag may not: `--cacert "$UNSET"` must not turn TLS off.
#[derive(Clone)]
struct FileName;

impl TypedValueParser for FileName {
    type Value = String;

    fn parse_ref(&self, command: &Command, arg: Option<&Arg>, value: &OsStr) -> Result<String, clap::Error> {
        NonEmptyStringValueParser::new().parse_ref(command, arg, value)
    }

    fn parse_ref_(
        &self,
        command: &Command,
        arg: Option<&Arg>,
        value: &OsStr,
        source: ValueSource,
    ) -> Result<String, clap::Error> {
        if value.is_empty() && source == ValueSource::EnvVariable {
            return Ok(String::new());
        }
        self.parse_ref(command, arg, value)
    }
}

/// Keeps the global `--key` out of a command whose subcommands have their own: clap does not pass a global flag down
/// where its id is taken.
pub(super) fn without_key_flag() -> Arg {
    Arg::new("cert_key").long("cert-key").hide(true)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_is_not_printed() {
        let args =
            ClientArgs { user: Some("app:secret".into()), password: Some("secret".into()), ..<_>::default() };
        assert!(!format!("{args:?}").contains("secret"));
    }

    #[test]
    fn a_file_variable_may_be_empty() {
        let parsed =
            FileName.parse_ref_(&Command::new("get"), None, OsStr::new(""), ValueSource::EnvVariable);
        assert_eq!(parsed.unwrap(), "");
    }
}
