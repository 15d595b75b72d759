//! Reads the credentials in a RaftUser's `spec.passwordSecret`.
//!
//! The author of a RaftUser may not be allowed to read that Secret, so no message contains any of its data.

use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt as _;

use super::passwords::{MAX_PASSWORD_BYTES, Password};
use super::plan::ROOT;
use super::secret::USERNAME;
use crate::crd::conditions::{Reason, Verdict};
use crate::crd::user::{MAX_USERNAME_CHARS, PasswordSecret, RaftUser};

/// A user name and its password.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Login {
    /// The etcd user.
    pub username: String,
    /// Its password.
    pub password: Password,
}

/// Reads the credentials from `secret`, which `source` names.
///
/// # Errors
/// The RaftUser's condition `Ready`, if they are missing or cannot be used.
pub fn read(user: &RaftUser, source: &PasswordSecret, secret: Option<&Secret>) -> Result<Login, Verdict> {
    let PasswordSecret { name, key } = source;
    let message = |problem: &str| format!("Secret {name} {problem}; until then, the password is not changed");
    let invalid = |problem: String| Verdict::no(Reason::SecretInvalid, message(&problem));
    let secret = secret.ok_or_else(|| {
        Verdict::no(
            Reason::SecretNotFound,
            message("does not exist: create it, or fix spec.passwordSecret.name"),
        )
    })?;
    let value = |key: &str| Some(secret.data.as_ref()?.get(key)?.0.as_slice());
    let password = value(key)
        .ok_or_else(|| invalid(format!("has no key {key}: add it, or fix spec.passwordSecret.key")))?;
    let password = Password::provided(password).ok_or_else(|| {
        invalid(format!("needs 1 to {MAX_PASSWORD_BYTES} bytes of UTF-8 in the key {key}: fix it, or spec.passwordSecret.key"))
    })?;
    // Administrators can list user names. If the spec could choose this key, they could read any key of any Secret.
    let username = match (&user.spec.username, value(USERNAME)) {
        (Some(username), _) => username.clone(),
        (None, None) => user.name_any(),
        (None, Some(bytes)) => parse_username(bytes).ok_or_else(|| {
            invalid(format!(
                "needs 1 to {MAX_USERNAME_CHARS} characters without a line break in the key {USERNAME}: fix it, or set spec.username"
            ))
        })?,
    };
    if username == ROOT && user.spec.administrator != Some(true) {
        let message = "the user root always has full access: set spec.administrator to true, or choose another spec.username";
        return Err(Verdict::no(Reason::InvalidUser, message));
    }
    Ok(Login { username, password })
}

fn parse_username(bytes: &[u8]) -> Option<String> {
    let text = std::str::from_utf8(bytes).ok()?;
    let is_valid =
        (1..=MAX_USERNAME_CHARS).contains(&text.chars().count()) && !text.contains(char::is_control);
    is_valid.then(|| text.to_owned())
}
