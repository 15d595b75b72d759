//! Simple tokens: random text whose SHA-256 is replicated, so that every member accepts them and the WAL holds no secret.
//!
//! As in etcd, each member expires a token by itself, when the token was not used there for the TTL.

use std::collections::HashMap;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use outrigger_core::auth::{Auth, MAX_TOKENS, Principal, Token};
use outrigger_core::types::Index;

use super::recent::{Digest, sha256};

/// 16 letters are 91 bits.
const LETTERS: usize = 16;

#[derive(Debug)]
pub(crate) struct SimpleTokens {
    ttl_seconds: u64,
    /// When each token was last used at this member, in Unix seconds.
    last_used: Mutex<HashMap<Digest, u64>>,
}

impl SimpleTokens {
    pub(super) fn new(ttl: Duration) -> Self {
        Self { ttl_seconds: ttl.as_secs(), last_used: Mutex::default() }
    }

    /// A new token in etcd's form, `letters.index`, and the record to replicate.
    pub(crate) fn issue(user: &str, auth: &Auth, applied: Index, now: u64) -> (String, Token) {
        let letter = |_| {
            let first = if rand::random::<bool>() { b'a' } else { b'A' };
            char::from(first + rand::random_range(0..26_u8))
        };
        let text = format!("{}.{}", (0..LETTERS).map(letter).collect::<String>(), applied.0);
        let hash = Bytes::copy_from_slice(&sha256(text.as_bytes()));
        (text, Token { hash, user: user.to_owned(), revision: auth.revision(), issued_at: now })
    }

    /// The user of a valid token; this restarts the token's TTL.
    pub(super) fn user_of(&self, text: &[u8], auth: &Auth, now: u64) -> Option<Principal> {
        let hash = sha256(text);
        let token = auth.token(&hash)?;
        let mut last_used = self.last_used.lock().unwrap_or_else(PoisonError::into_inner);
        let used = last_used.get(&hash).copied().unwrap_or(token.issued_at);
        if now > used.saturating_add(self.ttl_seconds) {
            return None;
        }
        last_used.insert(hash, now.max(used));
        if last_used.len() > 2 * MAX_TOKENS {
            last_used.retain(|hash, _| auth.token(hash).is_some());
        }
        Some(Principal::user(token.user.as_str(), auth.revision()))
    }
}

#[cfg(test)]
mod tests {
    use outrigger_core::auth::{AuthOp, Credentials, ROOT, UserRole};
    use outrigger_core::mvcc::{Command, KeySpace};
    use outrigger_core::state_machine::StateMachine as _;

    use super::*;

    #[test]
    fn a_token_expires_when_it_was_not_used_for_the_ttl() {
        let mut store = KeySpace::default();
        for op in [
            AuthOp::AddUser(Credentials { name: ROOT.into(), ..Credentials::default() }),
            AuthOp::GrantRole(UserRole { user: ROOT.into(), role: ROOT.into() }),
            AuthOp::SetEnabled(true),
        ] {
            store.apply_command(&Command::new(op.into())).result.unwrap();
        }
        let (text, token) = SimpleTokens::issue(ROOT, store.view().auth(), Index(7), 1000);
        assert!(text.ends_with(".7") && text.bytes().take(16).all(|byte| byte.is_ascii_alphabetic()));
        store.apply_command(&Command::new(AuthOp::AddToken(token).into())).result.unwrap();
        let (view, tokens) = (store.view(), SimpleTokens::new(Duration::from_secs(300)));
        let is_valid = |text: &str, now| tokens.user_of(text.as_bytes(), view.auth(), now).is_some();
        assert!(!is_valid(&format!("{text}0"), 1000));
        assert!(!is_valid(&text, 1301), "a replayed log does not revive a token");
        for (now, expected) in [(1300, true), (1600, true), (1901, false), (1902, false)] {
            assert_eq!(is_valid(&text, now), expected, "at {now}");
        }
    }
}
