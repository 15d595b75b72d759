//! The authentication flags.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use super::{Reader, within};
use crate::api::auth::{AuthSettings, JwtSettings, SignMethod};
use crate::config::parse::{self, Problem, problem};

/// etcd's default for the option `ttl`.
const JWT_TTL: Duration = Duration::from_secs(300);
const TOKEN_FIX: &str = "write simple, or jwt,pub-key=FILE,priv-key=FILE,sign-method=RS256,ttl=5m";

pub(super) fn read(reader: &mut Reader<'_>, allow_unauthenticated: bool) -> AuthSettings {
    let default = AuthSettings::default();
    // As in etcd, 0 is the default.
    let ttl_seconds = reader.optional("auth-token-ttl", parse::number).filter(|seconds| *seconds > 0);
    let cost = |text: &str| within(parse::number(text)?, 4, 31, "4 to 31");
    AuthSettings {
        jwt: reader.with("auth-token", None, token),
        token_ttl: ttl_seconds.map_or(default.token_ttl, |seconds| Duration::from_secs(seconds.into())),
        bcrypt_cost: reader.with("bcrypt-cost", default.bcrypt_cost, cost),
        client_cert_auth: reader.with("client-cert-auth", false, parse::switch),
        local_user: reader.optional("local-user", |name| Ok(name.to_owned())).filter(|name| !name.is_empty()),
        require_auth: reader.with("require-auth", false, parse::switch),
        allow_unauthenticated,
    }
}

/// `None` for simple tokens.
fn token(text: &str) -> Result<Option<JwtSettings>, Problem> {
    let mut parts = text.split(',');
    let kind = parts.next().unwrap_or_default();
    let mut options = BTreeMap::new();
    for part in parts {
        let malformed = || problem(format!("the option {part:?} is not NAME=VALUE"), TOKEN_FIX);
        let (name, value) = part.split_once('=').ok_or_else(malformed)?;
        if options.insert(name, value).is_some() {
            return Err(problem(format!("the option {name:?} is given twice"), TOKEN_FIX));
        }
    }
    match kind {
        "" | "simple" => Ok(None),
        "jwt" => jwt(options).map(Some),
        _ => Err(problem(format!("the token type {kind:?} is unknown"), TOKEN_FIX)),
    }
}

fn jwt(mut options: BTreeMap<&str, &str>) -> Result<JwtSettings, Problem> {
    let mut take = |name: &str| options.remove(name).filter(|value| !value.is_empty());
    let methods = format!("set sign-method to one of {}", SignMethod::NAMES.join(", "));
    let name = take("sign-method").ok_or_else(|| problem("the option sign-method is missing", &*methods))?;
    let unsupported = || problem(format!("the signing method {name:?} is not supported"), &*methods);
    let method = SignMethod::named(name).ok_or_else(unsupported)?;
    let (public_key, private_key) = (take("pub-key").map(PathBuf::from), take("priv-key").map(PathBuf::from));
    let ttl = take("ttl").map_or(Ok(JWT_TTL), parse::duration)?;
    let unknown_options = options.into_keys().map(str::to_owned).collect();
    Ok(JwtSettings { method, public_key, private_key, ttl, unknown_options })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_token_flag_is_read_as_etcd_reads_it() {
        assert_eq!(token("simple"), Ok(None));
        let expected = JwtSettings {
            method: SignMethod::named("RS256").unwrap(),
            public_key: Some("a.crt".into()),
            private_key: None,
            ttl: Duration::from_secs(90),
            unknown_options: vec!["kid".into()],
        };
        assert_eq!(
            token("jwt,pub-key=a.crt,priv-key=,sign-method=RS256,ttl=1m30s,kid=1"),
            Ok(Some(expected))
        );
        for (text, said) in [
            ("oauth", "\"oauth\" is unknown"),
            ("jwt,priv-key=a", "sign-method is missing"),
            ("jwt,sign-method=ES512", "\"ES512\" is not supported"),
            ("jwt,sign-method=none", "\"none\" is not supported"),
            ("jwt,ttl", "not NAME=VALUE"),
            ("jwt,ttl=1s,ttl=2s", "given twice"),
            ("jwt,sign-method=HS256,ttl=5", "no unit"),
        ] {
            let found = token(text).unwrap_err().problem;
            assert!(found.contains(said), "{text}: {found}");
        }
    }
}
