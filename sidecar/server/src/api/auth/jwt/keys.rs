//! JWT signing methods (RFC 7518 §3, RFC 8037) and their keys, in the PEM formats that etcd reads.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use outrigger_tls::{PemFile, complete_ec_key};
use ring::hmac;
use ring::rand::SystemRandom;
use ring::signature::{
    self, EcdsaKeyPair, EcdsaSigningAlgorithm, Ed25519KeyPair, KeyPair as _, RsaEncoding, RsaKeyPair,
    UnparsedPublicKey, VerificationAlgorithm,
};
use x509_cert::Certificate;
use x509_cert::der::Decode as _;
use x509_cert::der::asn1::{AnyRef, BitStringRef};
use x509_cert::spki::SubjectPublicKeyInfoRef;

/// A supported value of `sign-method`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SignMethod(&'static str);

enum Algorithm {
    Hmac(hmac::Algorithm),
    Rsa(&'static dyn RsaEncoding, &'static dyn VerificationAlgorithm),
    /// With the length of a public key.
    Ecdsa(&'static EcdsaSigningAlgorithm, &'static dyn VerificationAlgorithm, usize),
    Ed25519,
}

impl SignMethod {
    /// etcd's methods, except ES512: ring has no P-521.
    pub const NAMES: [&str; 12] = [
        "RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "HS256", "HS384", "HS512",
        "EdDSA",
    ];

    /// The method of this name, if it is supported.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::NAMES.into_iter().find(|known| *known == name).map(Self)
    }

    /// The value of `alg` in a token's header.
    #[must_use]
    pub const fn name(self) -> &'static str {
        self.0
    }

    fn algorithm(self) -> Algorithm {
        use signature as s;
        match self.0 {
            "RS256" => Algorithm::Rsa(&s::RSA_PKCS1_SHA256, &s::RSA_PKCS1_2048_8192_SHA256),
            "RS384" => Algorithm::Rsa(&s::RSA_PKCS1_SHA384, &s::RSA_PKCS1_2048_8192_SHA384),
            "RS512" => Algorithm::Rsa(&s::RSA_PKCS1_SHA512, &s::RSA_PKCS1_2048_8192_SHA512),
            "PS256" => Algorithm::Rsa(&s::RSA_PSS_SHA256, &s::RSA_PSS_2048_8192_SHA256),
            "PS384" => Algorithm::Rsa(&s::RSA_PSS_SHA384, &s::RSA_PSS_2048_8192_SHA384),
            "PS512" => Algorithm::Rsa(&s::RSA_PSS_SHA512, &s::RSA_PSS_2048_8192_SHA512),
            "ES256" => Algorithm::Ecdsa(&s::ECDSA_P256_SHA256_FIXED_SIGNING, &s::ECDSA_P256_SHA256_FIXED, 65),
            "ES384" => Algorithm::Ecdsa(&s::ECDSA_P384_SHA384_FIXED_SIGNING, &s::ECDSA_P384_SHA384_FIXED, 97),
            "HS256" => Algorithm::Hmac(hmac::HMAC_SHA256),
            "HS384" => Algorithm::Hmac(hmac::HMAC_SHA384),
            "HS512" => Algorithm::Hmac(hmac::HMAC_SHA512),
            _ => Algorithm::Ed25519,
        }
    }
}

/// What is wrong with the key files.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum KeyError {
    #[error("no key is given: add priv-key=FILE, or pub-key=FILE to only verify tokens")]
    Missing,
    #[error("this method signs with a shared secret: add priv-key=FILE, a file that is not empty")]
    MissingSecret,
    #[error(
        "priv-key is not a private key for this method: use a PEM file that starts with an unencrypted key (PKCS #1, \
         PKCS #8 or SEC 1); an RSA key must have 2048, 3072 or 4096 bits; an EC key without its public key needs pub-key"
    )]
    Private,
    #[error(
        "pub-key is not a public key for this method: use a PEM file with a public key or a certificate; \
         an RSA key must have at least 2048 bits"
    )]
    Public,
    #[error("pub-key does not belong to priv-key: give the matching one, or leave it out")]
    Mismatch,
}

pub(super) struct Keys {
    method: SignMethod,
    /// `None` if tokens are only verified.
    signer: Option<Signer>,
    /// In the form that ring verifies with; empty for HMAC.
    public: Vec<u8>,
}

enum Signer {
    Hmac(hmac::Key),
    Rsa(RsaKeyPair, &'static dyn RsaEncoding),
    Ecdsa(EcdsaKeyPair),
    Ed25519(Ed25519KeyPair),
}

impl Keys {
    /// `private` and `public` are the contents of the files.
    pub(super) fn parse(
        method: SignMethod,
        private: Option<&[u8]>,
        public: Option<&[u8]>,
    ) -> Result<Self, KeyError> {
        let algorithm = method.algorithm();
        if let Algorithm::Hmac(algorithm) = algorithm {
            let secret = private.filter(|secret| !secret.is_empty()).ok_or(KeyError::MissingSecret)?;
            let signer = Some(Signer::Hmac(hmac::Key::new(algorithm, secret)));
            return Ok(Self { method, signer, public: Vec::new() });
        }
        let public = public.map(|pem| public_key(&algorithm, pem).ok_or(KeyError::Public)).transpose()?;
        let pair = private
            .map(|pem| key_pair(&algorithm, pem, public.as_deref()).ok_or(KeyError::Private))
            .transpose()?;
        match (pair, public) {
            (None, None) => Err(KeyError::Missing),
            (None, Some(public)) => Ok(Self { method, signer: None, public }),
            (Some((_, own)), Some(public)) if own != public => Err(KeyError::Mismatch),
            (Some((signer, public)), _) => Ok(Self { method, signer: Some(signer), public }),
        }
    }

    pub(super) const fn method(&self) -> SignMethod {
        self.method
    }

    pub(super) fn sign(&self, message: &[u8]) -> Option<Vec<u8>> {
        let random = SystemRandom::new();
        match self.signer.as_ref()? {
            Signer::Hmac(key) => Some(hmac::sign(key, message).as_ref().to_vec()),
            Signer::Rsa(pair, padding) => {
                let mut signature = vec![0; pair.public().modulus_len()];
                pair.sign(*padding, &random, message, &mut signature).ok()?;
                Some(signature)
            }
            Signer::Ecdsa(pair) => Some(pair.sign(&random, message).ok()?.as_ref().to_vec()),
            Signer::Ed25519(pair) => Some(pair.sign(message).as_ref().to_vec()),
        }
    }

    pub(super) fn verify(&self, message: &[u8], signature: &[u8]) -> bool {
        let algorithm: &'static dyn VerificationAlgorithm = match self.method.algorithm() {
            Algorithm::Hmac(_) => {
                let Some(Signer::Hmac(key)) = &self.signer else { return false };
                return hmac::verify(key, message, signature).is_ok();
            }
            Algorithm::Rsa(_, algorithm) | Algorithm::Ecdsa(_, algorithm, _) => algorithm,
            Algorithm::Ed25519 => &signature::ED25519,
        };
        UnparsedPublicKey::new(algorithm, &self.public).verify(message, signature).is_ok()
    }
}

/// The first PEM block, whatever its label, as in etcd; the curve name that `openssl ecparam` writes first is skipped.
fn first_block(pem: &[u8]) -> Option<Vec<u8>> {
    let text = PemFile::new("key", pem).text();
    let mut blocks = text.split("-----BEGIN ").skip(1);
    let (_label, rest) = blocks.find(|block| !block.starts_with("EC PARAMETERS"))?.split_once("-----")?;
    let (body, _) = rest.split_once("-----END ")?;
    STANDARD.decode(body.split_whitespace().collect::<String>()).ok()
}

/// The signer, and its public key. `given` is the one from `pub-key`.
fn key_pair(algorithm: &Algorithm, pem: &[u8], given: Option<&[u8]>) -> Option<(Signer, Vec<u8>)> {
    let der = first_block(pem)?;
    match *algorithm {
        Algorithm::Hmac(_) => None,
        Algorithm::Rsa(padding, _) => {
            let pair = RsaKeyPair::from_der(&der).or_else(|_| RsaKeyPair::from_pkcs8(&der)).ok()?;
            let public = pair.public_key().as_ref().to_vec();
            Some((Signer::Rsa(pair, padding), public))
        }
        Algorithm::Ecdsa(signing, ..) => {
            let pkcs8 = EcdsaKeyPair::from_pkcs8(signing, &der, &SystemRandom::new());
            let completed = || sec1(signing, &complete_ec_key(&der, given?)?);
            let pair = pkcs8.ok().or_else(|| sec1(signing, &der)).or_else(completed)?;
            let public = pair.public_key().as_ref().to_vec();
            Some((Signer::Ecdsa(pair), public))
        }
        Algorithm::Ed25519 => {
            let pair = Ed25519KeyPair::from_pkcs8_maybe_unchecked(&der).ok()?;
            let public = pair.public_key().as_ref().to_vec();
            Some((Signer::Ed25519(pair), public))
        }
    }
}

/// RFC 5915 §3: a version, the private key, the curve and the public key.
fn sec1(signing: &'static EcdsaSigningAlgorithm, der: &[u8]) -> Option<EcdsaKeyPair> {
    let fields = Vec::<AnyRef<'_>>::from_der(der).ok()?;
    let [_version, private, .., public] = fields.as_slice() else { return None };
    let public = BitStringRef::from_der(public.value()).ok()?.raw_bytes();
    EcdsaKeyPair::from_private_key_and_public_key(signing, private.value(), public, &SystemRandom::new()).ok()
}

/// Reads a certificate, a SubjectPublicKeyInfo, or an RSA key in PKCS #1.
fn public_key(algorithm: &Algorithm, pem: &[u8]) -> Option<Vec<u8>> {
    let der = first_block(pem)?;
    let key = if let Ok(certificate) = Certificate::from_der(&der) {
        certificate.tbs_certificate().subject_public_key_info().subject_public_key.raw_bytes().to_vec()
    } else if let Ok(info) = SubjectPublicKeyInfoRef::from_der(&der) {
        info.subject_public_key.raw_bytes().to_vec()
    } else {
        der.clone()
    };
    let fits = match *algorithm {
        Algorithm::Hmac(_) => false,
        Algorithm::Rsa(..) => Vec::<AnyRef<'_>>::from_der(&key).is_ok_and(
            |fields| matches!(fields.as_slice(), [modulus, _exponent] if modulus.value().len() >= 256),
        ),
        Algorithm::Ecdsa(_, _, length) => key.len() == length,
        Algorithm::Ed25519 => key.len() == signature::ED25519_PUBLIC_KEY_LEN,
    };
    fits.then_some(key)
}
