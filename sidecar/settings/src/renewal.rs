//! How a singleton's wrapper renews its lease through the HTTP port of another member, while its own sidecar restarts.
//!
//! The wrapper has no credentials for other pods, and that port has no TLS. But the ID of the lease is 63 random bits that only clients of
//! the keyspace know, and any of those could renew it anyway. So each side proves that it knows the ID, and neither sends it.

use data_encoding::HEXLOWER;
use ring::hmac::{self, HMAC_SHA256, Key};

/// The request is a `GET` of this path, followed by `/NONCE/PROOF`.
pub const PATH: &str = "/singleton/lease";
/// The header that has the response's proof.
pub const PROOF_HEADER: &str = "outrigger-proof";

/// What a proof says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Claim {
    /// The wrapper asks.
    Request,
    /// The member is reached, but has renewed nothing, because the leader's sidecar is not restarting.
    Reached,
    /// The lease was renewed after the request was made.
    Renewed,
}

impl Claim {
    /// The proof for one request. No two requests about a lease may have the same nonce.
    #[must_use]
    pub fn proof(self, lease: i64, nonce: u64) -> String {
        HEXLOWER.encode(hmac::sign(&key(lease), &self.message(nonce)).as_ref())
    }

    /// Checks a proof in constant time.
    #[must_use]
    pub fn is_proved(self, lease: i64, nonce: u64, proof: &[u8]) -> bool {
        HEXLOWER.decode(proof).is_ok_and(|tag| hmac::verify(&key(lease), &self.message(nonce), &tag).is_ok())
    }

    fn message(self, nonce: u64) -> Vec<u8> {
        let word = match self {
            Self::Request => "request",
            Self::Reached => "reached",
            Self::Renewed => "renewed",
        };
        format!("{word} {nonce}").into_bytes()
    }
}

fn key(lease: i64) -> Key {
    Key::new(HMAC_SHA256, &lease.to_be_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_proof_holds_for_one_claim_lease_and_nonce() {
        let proof = Claim::Renewed.proof(7, 1).into_bytes();
        assert!(Claim::Renewed.is_proved(7, 1, &proof));
        for (claim, lease, nonce) in
            [(Claim::Request, 7, 1), (Claim::Reached, 7, 1), (Claim::Renewed, 8, 1), (Claim::Renewed, 7, 2)]
        {
            assert!(!claim.is_proved(lease, nonce, &proof), "{claim:?} {lease} {nonce}");
        }
    }
}
