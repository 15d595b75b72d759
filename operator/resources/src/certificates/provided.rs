//! Checks the certificates that a user provides for the client port.

use k8s_openapi::jiff::Timestamp;
use outrigger_tls::{Validity, check_key, covers};

use super::Files;

const BEGIN: &str = "-----BEGIN CERTIFICATE-----";
const END: &str = "-----END CERTIFICATE-----";
/// A certificate counts as expiring in the last tenth of its lifetime, but at most this many seconds before its end.
const EXPIRING_WITHIN: i64 = 14 * 86_400;

/// What is wrong with a provided certificate. The message names the object and the remedy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Problem {
    /// The object or one of its keys does not exist.
    Missing(String),
    /// It cannot be parsed, does not match its key, or has expired.
    Unusable(String),
    /// It expires soon.
    Expiring(String),
    /// It is valid for none of the names that clients use.
    WrongNames(String),
}

impl Problem {
    /// Whether a pod that starts with these files could not serve TLS clients.
    #[must_use]
    pub fn is_fatal(&self) -> bool {
        matches!(self, Self::Missing(_) | Self::Unusable(_))
    }
}

/// Checks the server certificate in `files`. `object` names their Secret in messages.
///
/// It must be valid for `host`, which the operator publishes as the endpoint, unless `extra_names` says that clients use another name.
///
/// # Errors
/// The most serious [`Problem`].
pub fn check_server(
    object: &str,
    files: &Files,
    host: &str,
    extra_names: &[String],
    now: i64,
) -> Result<(), Problem> {
    let (certificate, key) = (file(object, files, "tls.crt")?, file(object, files, "tls.key")?);
    let unusable = |why: String| Problem::Unusable(format!("{object} cannot be used: {why}"));
    let summary = check_key(certificate, key).map_err(|error| unusable(error.to_string()))?;
    let Validity { from, until } = summary.validity;
    let end = Timestamp::from_second(until).unwrap_or(Timestamp::MAX);
    if now > until {
        return Err(unusable(format!("its certificate expired at {end}")));
    }
    if until - now < EXPIRING_WITHIN.min((until - from) / 10) {
        return Err(Problem::Expiring(format!("the certificate in {object} expires at {end}: renew it")));
    }
    let is_valid_for =
        |name: &str| summary.names.iter().any(|own| own == name) || covers(&summary.names, name);
    if !is_valid_for(host) && !extra_names.iter().any(|name| is_valid_for(name)) {
        return Err(Problem::WrongNames(format!(
            "the certificate in {object} is not valid for {host}, the endpoint that clients are given: add that name to it, or list the \
             name that your clients use in spec.tls.extraNames"
        )));
    }
    Ok(())
}

/// The CA certificates under `key`.
///
/// # Errors
/// The key is missing or holds no certificate.
pub fn ca_bundle(object: &str, files: &Files, key: &str) -> Result<String, Problem> {
    let certificates = certificates_in(file(object, files, key)?);
    if !certificates.iter().any(|certificate| Validity::of_pem(certificate).is_ok()) {
        return Err(Problem::Unusable(format!("{object} has no PEM certificate under the key {key}")));
    }
    Ok(certificates.concat())
}

/// The certificates of all `bundles`, each once.
#[must_use]
pub fn union(bundles: &[&str]) -> String {
    let mut certificates = Vec::new();
    for certificate in bundles.iter().flat_map(|bundle| certificates_in(bundle)) {
        if !certificates.contains(&certificate) {
            certificates.push(certificate);
        }
    }
    certificates.concat()
}

/// Whether two bundles have a certificate in common.
#[must_use]
pub fn overlap(one: &str, other: &str) -> bool {
    let other = certificates_in(other);
    certificates_in(one).iter().any(|certificate| other.contains(certificate))
}

fn file<'a>(object: &str, files: &'a Files, key: &str) -> Result<&'a str, Problem> {
    let text = files.get(key).map(String::as_str).filter(|text| !text.is_empty());
    text.ok_or_else(|| Problem::Missing(format!("{object} has no key {key}")))
}

/// The certificates in a PEM file. Everything else is dropped, so that a private key in the same file is never copied.
fn certificates_in(text: &str) -> Vec<String> {
    let bodies = text.split(BEGIN).skip(1).filter_map(|rest| Some(rest.split_once(END)?.0));
    let lines =
        bodies.filter(|body| !body.contains('-')).map(|body| body.split_whitespace().collect::<Vec<_>>());
    lines.map(|lines| format!("{BEGIN}\n{}\n{END}\n", lines.join("\n"))).collect()
}

#[cfg(test)]
mod tests {
    use outrigger_tls::{Authority, Cluster, Issued, Window};

    use super::*;

    const NOW: i64 = 1_800_000_000;
    const DAY: i64 = 86_400;

    fn authority() -> Authority {
        let cluster = Cluster { namespace: "shop".into(), name: "orders".into() };
        Authority::mint_for_clients(&cluster, Window { now: NOW, lifetime: 1000 * DAY }).unwrap()
    }

    fn files(certificate: &str, key: &str) -> Files {
        [("tls.crt".to_owned(), certificate.to_owned()), ("tls.key".to_owned(), key.to_owned())].into()
    }

    #[test]
    fn each_problem_of_a_server_certificate_is_named() {
        let ca = authority();
        let issue = |name: &str| {
            ca.issue_server(&[name.to_owned()], Window { now: NOW, lifetime: 90 * DAY }).unwrap()
        };
        let (good, other) = (issue("*.shop.svc.cluster.local"), issue("example.com"));
        let (short, extra) = (issue("orders-client.shop.svc"), issue("orders.example.com"));
        for (files, day, expected) in [
            (files(&good.certificate, &good.key), 80, "Ok"),
            (files(&good.certificate, &good.key), 82, "Err(Expiring"),
            (files(&good.certificate, &good.key), 91, "Err(Unusable"),
            (files(&good.certificate, &other.key), 0, "Err(Unusable"),
            (files("text", &good.key), 0, "Err(Unusable"),
            (files(&good.certificate, ""), 0, "Err(Missing"),
            (files(&other.certificate, &other.key), 0, "Err(WrongNames"),
            (files(&short.certificate, &short.key), 0, "Err(WrongNames"),
            (files(&extra.certificate, &extra.key), 0, "Ok"),
        ] {
            let (host, names) = ("orders-client.shop.svc.cluster.local", ["orders.example.com".to_owned()]);
            let found =
                format!("{:?}", check_server("Secret shop/tls", &files, host, &names, NOW + day * DAY));
            assert!(found.starts_with(expected), "day {day}: {found}, expected {expected}");
            assert_eq!(found.contains("Secret shop/tls"), expected != "Ok", "{found}");
        }
    }

    #[test]
    fn a_private_key_never_gets_into_a_bundle() {
        let Issued { certificate, key } = authority().issued().clone();
        let unterminated = format!("{BEGIN}\n{key}{END}\n");
        let files = files(&format!("{key}{unterminated}{certificate}{key}"), &key);
        assert_eq!(ca_bundle("Secret", &files, "tls.crt"), Ok(certificate.clone()));
        assert!(matches!(ca_bundle("Secret", &files, "tls.key"), Err(Problem::Unusable(_))));
        assert_eq!(union(&[&certificate, &key, &certificate]), certificate);
    }
}
