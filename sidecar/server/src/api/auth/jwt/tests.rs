//! Key formats, and tokens that OpenSSL signed.

use super::keys::KeyError;
use super::*;

/// A section of `test_keys.txt`; `None` for an empty name.
fn file(name: &str) -> Option<&'static [u8]> {
    let mut sections =
        include_str!("test_keys.txt").split("# ").filter_map(|section| section.split_once('\n'));
    (!name.is_empty()).then(|| sections.find(|(found, _)| *found == name).unwrap().1.as_bytes())
}

fn jwt(method: &str, private: &str, public: &str) -> Result<Arc<Jwt>, KeyError> {
    let keys = Keys::parse(SignMethod::named(method).unwrap(), file(private), file(public))?;
    Ok(Arc::new(Jwt::new(keys, Duration::from_secs(60))))
}

async fn user(jwt: &Arc<Jwt>, token: &[u8], now: u64) -> Option<Principal> {
    jwt.verify(token).await;
    jwt.user_of(token, now)
}

#[tokio::test]
async fn every_method_accepts_its_own_token_until_it_expires_and_no_altered_one() {
    for method in SignMethod::NAMES {
        let (private, public) = match method {
            "RS256" | "RS384" | "RS512" => ("rsa-pkcs1", "rsa-certificate"),
            "PS256" | "PS384" | "PS512" => ("rsa-pkcs8", "rsa-public-pkcs1"),
            "ES256" => ("p256-sec1", "p256-public"),
            "ES384" => ("p384-pkcs8", "p384-public"),
            "EdDSA" => ("ed25519-pkcs8", "ed25519-public"),
            _ => ("secret", ""),
        };
        let jwt = jwt(method, private, public).unwrap();
        let token = jwt.issue("app", 7, 1000).await.unwrap();
        assert_eq!(user(&jwt, token.as_bytes(), 1059).await, Some(Principal::pinned("app", 7)), "{method}");
        assert_eq!(user(&jwt, token.as_bytes(), 1060).await, None, "{method}");
        let parts: Vec<&str> = token.split('.').collect();
        let root = URL_SAFE_NO_PAD.encode(r#"{"username":"root","revision":7}"#);
        for altered in [[parts[0], &root, parts[2]], [parts[0], parts[1], ""]] {
            assert_eq!(user(&jwt, altered.join(".").as_bytes(), 1000).await, None, "{method}");
        }
    }
}

#[tokio::test]
async fn tokens_of_another_issuer_are_verified() {
    let token = |name: &str| file(&format!("{name}-token")).unwrap().trim_ascii();
    for (method, private, public) in
        [("RS256", "", "rsa-certificate"), ("PS256", "", "rsa-public-pkcs1"), ("HS256", "secret", "")]
    {
        let jwt = jwt(method, private, public).unwrap();
        assert_eq!(user(&jwt, token(method), 100).await, Some(Principal::pinned("app", 10)), "{method}");
        assert_eq!(user(&jwt, token(method), 99).await, None, "{method}");
        for other in ["wrong-alg", "no-revision"] {
            assert_eq!(user(&jwt, token(other), 100).await, None, "{method} {other}");
        }
        assert_eq!(jwt.issue("app", 1, 0).await.is_some(), !private.is_empty());
    }
}

#[test]
fn keys_that_do_not_fit_the_method_are_rejected() {
    for (method, private, public, expected) in [
        ("RS256", "", "", KeyError::Missing),
        ("HS256", "", "secret", KeyError::MissingSecret),
        ("RS256", "p256-sec1", "", KeyError::Private),
        ("ES384", "p256-sec1", "", KeyError::Private),
        ("ES256", "p256-bare-sec1", "", KeyError::Private),
        ("EdDSA", "secret", "", KeyError::Private),
        ("RS256", "", "p256-public", KeyError::Public),
        ("ES256", "", "rsa-certificate", KeyError::Public),
        ("EdDSA", "ed25519-pkcs8", "ed25519-other-public", KeyError::Mismatch),
    ] {
        assert_eq!(jwt(method, private, public).unwrap_err(), expected, "{method} {private} {public}");
    }
}

#[test]
fn keys_are_read_as_other_tools_write_them() {
    assert!(jwt("ES256", "p256-bare-sec1", "p256-public").is_ok());
    assert!(jwt("ES384", "p384-bare-pkcs8", "p384-public").is_ok());
    let latin1 = [b"friendlyName: M\xfcller\n".as_slice(), file("p256-sec1").unwrap()].concat();
    assert!(Keys::parse(SignMethod::named("ES256").unwrap(), Some(&latin1), None).is_ok());
}
