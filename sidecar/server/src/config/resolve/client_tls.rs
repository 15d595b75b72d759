//! The flags for TLS on the client port, most of them etcd's.

use outrigger_tls::{Protocols, TlsVersion};

use super::super::parse::{self, Problem, problem};
use super::{Reader, path};
use crate::net::tls::{ClientCertificates, ClientTlsSettings, Plaintext, ServerCertificate};

const TURN_ON: &str = "add --cert-file and --key-file, or remove this flag";

/// `None` if TLS is off.
pub(super) fn read(reader: &mut Reader<'_>) -> Option<ClientTlsSettings> {
    let server = server(reader);
    let clients = clients(reader);
    let plaintext = reader.optional("client-plaintext", plaintext);
    let protocols = protocols(reader);
    let wait_for_files = reader.with("wait-for-tls-files", false, parse::switch);
    // These flags promise protection, so they must not be ignored.
    if server.is_none() && !is_given(reader, "cert-file") && !is_given(reader, "key-file") {
        if clients.is_some() {
            reader.wrong("trusted-ca-file", problem("client certificates need TLS, which is off", TURN_ON));
        }
        if plaintext.is_some_and(|plaintext| plaintext != Plaintext::All) {
            reader
                .wrong("client-plaintext", problem("TLS is off, so all connections are plaintext", TURN_ON));
        }
    }
    let plaintext = plaintext.unwrap_or(Plaintext::None);
    Some(ClientTlsSettings { server: server?, clients, plaintext, protocols, wait_for_files })
}

fn is_given(reader: &Reader<'_>, flag: &str) -> bool {
    reader.layers.get(flag).is_some()
}

/// As in etcd, `--auto-tls` is ignored if there are files.
fn server(reader: &mut Reader<'_>) -> Option<ServerCertificate> {
    let certificate = reader.optional("cert-file", |text| path(text, "/etc/outrigger/tls.crt"));
    let key = reader.optional("key-file", |text| path(text, "/etc/outrigger/tls.key"));
    let is_auto = reader.with("auto-tls", false, parse::switch);
    for (flag, other) in [("cert-file", "key-file"), ("key-file", "cert-file")] {
        if is_given(reader, flag) && !is_given(reader, other) {
            reader.wrong(flag, problem(format!("it needs --{other}"), format!("add --{other}")));
        }
    }
    let files = certificate.zip(key).map(|(certificate, key)| ServerCertificate::Files { certificate, key });
    files.or(is_auto.then_some(ServerCertificate::SelfSigned))
}

fn clients(reader: &mut Reader<'_>) -> Option<ClientCertificates> {
    let ca_file = reader.optional("trusted-ca-file", |text| path(text, "/etc/outrigger/ca.crt"));
    let crl_file = reader.optional("client-crl-file", |text| path(text, "/etc/outrigger/ca.crl"));
    let is_optional = reader.with("client-cert-optional", false, parse::switch);
    // `auth` reports an invalid value.
    let is_auth =
        reader.layers.get("client-cert-auth").is_some_and(|(text, _)| parse::switch(text).unwrap_or(false));
    let dependents = [
        ("client-cert-auth", is_auth),
        ("client-cert-optional", is_optional),
        ("client-crl-file", crl_file.is_some()),
    ];
    for (flag, is_set) in dependents {
        if is_set && !is_given(reader, "trusted-ca-file") {
            let fix = "add --trusted-ca-file, or remove this flag";
            reader.wrong(flag, problem("there is no CA to verify client certificates with", fix));
        }
    }
    Some(ClientCertificates { ca_file: ca_file?, crl_file, is_required: !is_optional })
}

fn plaintext(text: &str) -> Result<Plaintext, Problem> {
    match text {
        "none" => Ok(Plaintext::None),
        "loopback" => Ok(Plaintext::Loopback),
        "all" => Ok(Plaintext::All),
        _ => Err(problem("it is not a mode", "write none, loopback or all")),
    }
}

fn protocols(reader: &mut Reader<'_>) -> Protocols {
    let min = reader.with("tls-min-version", TlsVersion::V12, |text| version(text, TlsVersion::V12));
    let max = reader.with("tls-max-version", TlsVersion::V13, |text| match version(text, TlsVersion::V13)? {
        max if max < min => Err(problem("it is lower than --tls-min-version", "write TLS1.3")),
        max => Ok(max),
    });
    let suites = reader.optional("cipher-suites", |text| {
        const FIX: &str =
            "list ECDHE suites with AES-GCM or ChaCha20, such as TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256";
        if text.is_empty() {
            return Ok(None);
        }
        if min == TlsVersion::V13 {
            return Err(problem(
                "the cipher suites of TLS 1.3 are fixed",
                "remove this flag, or allow TLS1.2",
            ));
        }
        let suites = Protocols::parse_suites(text).map_err(|found| problem(found, FIX))?;
        if suites.is_empty() && max == TlsVersion::V12 {
            return Err(problem("it has no supported suite for TLS 1.2", FIX));
        }
        Ok(Some(suites))
    });
    Protocols { min, max, suites: suites.flatten() }
}

/// As in etcd, an empty value is the default.
fn version(text: &str, default: TlsVersion) -> Result<TlsVersion, Problem> {
    match text {
        "" => Ok(default),
        "TLS1.2" => Ok(TlsVersion::V12),
        "TLS1.3" => Ok(TlsVersion::V13),
        _ => Err(problem("it is not a supported TLS version", "write TLS1.2 or TLS1.3")),
    }
}

#[cfg(test)]
mod tests {
    use crate::config::{Config, ConfigErrors, Layers, RunArgs};

    /// Loads `flag=value` pairs.
    fn load(flags: &'static str) -> Result<Config, ConfigErrors> {
        let pairs = "name=a data-dir=/d".split(' ').chain(flags.split_whitespace());
        let flags =
            pairs.map(|pair| pair.split_once('=').unwrap()).map(|(flag, value)| (flag, value.to_owned()));
        Config::from_layers(&Layers::read(&RunArgs { flags: flags.collect(), file: None }, |_| None)?)
    }

    #[test]
    fn https_is_advertised_unless_plaintext_is_accepted_everywhere() {
        for (flags, url) in [
            ("tls-min-version=TLS1.3 client-cert-auth=false", "http://a:2379"),
            ("auto-tls=true", "https://a:2379"),
            ("cert-file=c key-file=k client-plaintext=loopback", "https://a:2379"),
            ("cert-file=c key-file=k client-plaintext=all", "http://a:2379"),
            ("auto-tls=true advertise-client=http://b:1", "http://b:1"),
        ] {
            assert_eq!(load(flags).unwrap().advertise_client, url, "{flags}");
        }
    }

    #[test]
    fn a_ca_file_requires_client_certificates_unless_they_are_optional() {
        let is_required = |flags| load(flags).unwrap().client_tls.unwrap().clients.unwrap().is_required;
        assert!(is_required("auto-tls=true trusted-ca-file=ca"));
        assert!(!is_required("auto-tls=true trusted-ca-file=ca client-cert-optional=true"));
    }

    #[test]
    fn suites_that_only_etcd_has_are_skipped() {
        let flags = "auto-tls=true cipher-suites=TLS_RSA_WITH_AES_128_GCM_SHA256,TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305";
        let suites = load(flags).unwrap().client_tls.unwrap().protocols.suites;
        assert_eq!(suites, Some(vec![rustls::CipherSuite::TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256]));
    }

    #[test]
    fn an_invalid_combination_is_one_error_with_its_remedy() {
        for (flags, expected) in [
            ("cert-file=c", "add --key-file"),
            ("key-file=k trusted-ca-file=ca", "add --cert-file"),
            ("trusted-ca-file=ca", "need TLS"),
            ("client-plaintext=loopback", "TLS is off"),
            ("auto-tls=true client-plaintext=some", "none, loopback or all"),
            ("auto-tls=true client-cert-auth=true", "add --trusted-ca-file"),
            ("auto-tls=true client-cert-optional=true", "add --trusted-ca-file"),
            ("auto-tls=true client-crl-file=crl", "add --trusted-ca-file"),
            ("tls-min-version=TLS1.1", "TLS1.2 or TLS1.3"),
            ("tls-min-version=TLS1.3 tls-max-version=TLS1.2", "lower than"),
            ("tls-min-version=TLS1.3 cipher-suites=TLS_AES_128_GCM_SHA256", "are fixed"),
            ("tls-max-version=TLS1.2 cipher-suites=TLS_AES_128_GCM_SHA256", "no supported suite"),
            ("cipher-suites=TLS_RSA_WITH_RC4_128_SHA", "none of these"),
            ("cipher-suites=AES", "\"AES\" is not a cipher suite"),
        ] {
            let errors = load(flags).unwrap_err();
            assert!(errors.0.len() == 1 && errors.to_string().contains(expected), "{flags}: {errors}");
        }
    }
}
