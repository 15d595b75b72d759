//! The sidecar's flags and volumes for `spec.tls`, `spec.auth` and `spec.access`.

use outrigger_settings::flags::{
    CERT_FILE, CLIENT_CERT_AUTH, CLIENT_CERT_OPTIONAL, CLIENT_PLAINTEXT, KEY_FILE, LISTEN_CLIENT, LOCAL_USER,
    REQUIRE_AUTH, Setting, TRUSTED_CA_FILE, WAIT_FOR_TLS_FILES,
};
use serde_json::{Value, json};

use super::{
    Blueprint, CLIENT_PORT, Settings, client_certs_name, client_name, headless_name, learner_headless_name,
    read_name,
};
use crate::cluster::ids::Pool;
use crate::cluster::validate::{MAX_LEARNERS, Wanted};
use crate::crd::{AccessScope, AccessSpec, ClientCertificates, TlsMode, TlsSpec};

/// The volume with the server certificate from `spec.tls.secretName`.
pub const SERVER_TLS_VOLUME: &str = "outrigger-server-tls";
const SERVER_TLS_PATH: &str = "/etc/outrigger/server-tls";
const CLIENT_CERTS_VOLUME: &str = "outrigger-client-certs";
const CLIENT_CERTS_PATH: &str = "/etc/outrigger/client-certs";
/// The file with the CAs that client certificates are verified with.
pub const CLIENT_CA_FILE: &str = "client-ca.crt";

const TLS_FLAGS: [Setting; 7] = [
    CERT_FILE,
    KEY_FILE,
    WAIT_FOR_TLS_FILES,
    CLIENT_PLAINTEXT,
    TRUSTED_CA_FILE,
    CLIENT_CERT_AUTH,
    CLIENT_CERT_OPTIONAL,
];
const ACCESS_FLAGS: [Setting; 3] = [LISTEN_CLIENT, LOCAL_USER, REQUIRE_AUTH];

/// What the client port's configuration depends on besides the spec. It is derived from live objects.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Exposure {
    /// The scope without `spec.access`.
    pub default_access: AccessScope,
    /// Whether another NetworkPolicy already isolates the pods for ingress.
    pub is_isolated: bool,
    /// Whether members reject clients until authentication is enabled.
    pub require_auth: bool,
    /// Whether the port stays on loopback for now, although the scope is no longer `Pod`.
    pub stays_on_loopback: bool,
}

impl Exposure {
    /// The scope that applies.
    #[must_use]
    pub fn scope(&self, wanted: &Wanted) -> AccessScope {
        wanted.access.as_ref().map_or(self.default_access, AccessSpec::scope)
    }

    pub(super) fn binds_loopback(&self, wanted: &Wanted) -> bool {
        self.stays_on_loopback || self.scope(wanted) == AccessScope::Pod
    }
}

/// The flags that secure one sidecar's client port.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PortFlags(pub(super) Vec<String>);

impl PortFlags {
    /// The flags that the spec asks for.
    #[must_use]
    pub fn wanted(wanted: &Wanted, exposure: Exposure) -> Self {
        let mut flags = Vec::new();
        if exposure.binds_loopback(wanted) {
            flags.push(LISTEN_CLIENT.with(format!("127.0.0.1:{CLIENT_PORT}")));
        }
        flags.extend(wanted.tls.iter().flat_map(tls_flags));
        if let Some(user) = wanted.auth.as_ref().and_then(|auth| auth.local_user.as_ref()) {
            // The kubelet would expand `$(NAME)`.
            flags.push(LOCAL_USER.with(user.replace('$', "$$")));
        }
        if exposure.require_auth {
            flags.push(REQUIRE_AUTH.switch());
        }
        Self(flags)
    }

    /// The flags among a sidecar's arguments.
    #[must_use]
    pub fn among(arguments: &[String]) -> Self {
        let is_port_flag =
            |argument: &&String| is_any(&TLS_FLAGS, argument) || is_any(&ACCESS_FLAGS, argument);
        Self(arguments.iter().filter(is_port_flag).cloned().collect())
    }

    /// Whether the port listens on loopback only.
    #[must_use]
    pub fn binds_loopback(&self) -> bool {
        self.has(LISTEN_CLIENT)
    }

    /// Whether clients are rejected until authentication is enabled.
    #[must_use]
    pub fn requires_auth(&self) -> bool {
        self.has(REQUIRE_AUTH)
    }

    /// Whether every client outside the pod needs a certificate.
    #[must_use]
    pub fn requires_certificates(&self) -> bool {
        self.has(TRUSTED_CA_FILE) && !self.has(CLIENT_CERT_OPTIONAL) && self.requires_tls()
    }

    /// Whether every client outside the pod must use TLS.
    #[must_use]
    pub fn requires_tls(&self) -> bool {
        self.0.contains(&plaintext(TlsMode::Required))
    }

    /// The user of the pod's own containers.
    #[must_use]
    pub fn local_user(&self) -> Option<String> {
        self.0.iter().find_map(|argument| Some(LOCAL_USER.value_in(argument)?.replace("$$", "$")))
    }

    /// The flags that configure TLS.
    pub fn tls(&self) -> impl Iterator<Item = &String> {
        self.0.iter().filter(|argument| is_any(&TLS_FLAGS, argument))
    }

    fn has(&self, flag: Setting) -> bool {
        self.0.iter().any(|argument| is_any(&[flag], argument))
    }
}

fn is_any(flags: &[Setting], argument: &str) -> bool {
    flags.iter().any(|flag| flag.value_in(argument).is_some())
}

fn plaintext(mode: TlsMode) -> String {
    match mode {
        TlsMode::Required => CLIENT_PLAINTEXT.with("loopback"),
        TlsMode::Permissive => CLIENT_PLAINTEXT.with("all"),
    }
}

fn tls_flags(tls: &TlsSpec) -> Vec<String> {
    let directory = if tls.secret_name.is_some() { SERVER_TLS_PATH } else { CLIENT_CERTS_PATH };
    let mut flags = vec![
        CERT_FILE.with(format!("{directory}/tls.crt")),
        KEY_FILE.with(format!("{directory}/tls.key")),
        // A bad certificate must not cost the cluster a voter.
        WAIT_FOR_TLS_FILES.switch(),
        plaintext(tls.mode),
    ];
    if tls.client_certificates != ClientCertificates::None {
        flags.extend([
            TRUSTED_CA_FILE.with(format!("{CLIENT_CERTS_PATH}/{CLIENT_CA_FILE}")),
            CLIENT_CERT_AUTH.switch(),
        ]);
    }
    if tls.client_certificates == ClientCertificates::Optional {
        flags.push(CLIENT_CERT_OPTIONAL.switch());
    }
    flags
}

/// A volume, and where the sidecar mounts it.
pub(super) struct SecretVolume {
    pub(super) volume: Value,
    pub(super) mount: Value,
}

/// The volumes for `spec.tls`.
pub(super) fn volumes(wanted: &Wanted) -> Vec<SecretVolume> {
    let Some(tls) = &wanted.tls else { return Vec::new() };
    // Optional, so that a member starts and votes even if a Secret is missing.
    let volume = |name: &str, secret: &str, path: &str| SecretVolume {
        volume: json!({"name": name, "secret": {"secretName": secret, "defaultMode": 0o440, "optional": true}}),
        mount: json!({"name": name, "mountPath": path, "readOnly": true}),
    };
    let mut volumes = vec![volume(CLIENT_CERTS_VOLUME, &client_certs_name(&wanted.name), CLIENT_CERTS_PATH)];
    volumes.extend(tls.secret_name.iter().map(|secret| volume(SERVER_TLS_VOLUME, secret, SERVER_TLS_PATH)));
    volumes
}

/// Whether clients outside the pod must use TLS.
pub(super) fn requires_tls(wanted: &Wanted) -> bool {
    wanted.tls.as_ref().is_some_and(|tls| tls.mode == TlsMode::Required)
}

/// The URL in the member list. It stays `http` in mode `Permissive`, because clients that follow the list may not have the CA yet.
pub(super) fn advertised(blueprint: Blueprint<'_>) -> String {
    if blueprint.exposure.binds_loopback(blueprint.wanted) {
        return format!("http://127.0.0.1:{CLIENT_PORT}");
    }
    let scheme = if requires_tls(blueprint.wanted) { "https" } else { "http" };
    format!("{scheme}://$(POD_NAME).{}:{CLIENT_PORT}", blueprint.zone())
}

/// The names and addresses that clients may connect to. The first is the host of the published endpoint.
#[must_use]
pub fn server_names(wanted: &Wanted, settings: &Settings) -> Vec<String> {
    let (namespace, domain, peers) = (&wanted.namespace, &settings.cluster_domain, headless_name(wanted));
    let suffixes = [
        format!(".{namespace}.svc.{domain}"),
        format!(".{namespace}.svc"),
        format!(".{namespace}"),
        String::new(),
    ];
    let mut names = Vec::new();
    for service in [client_name(&wanted.name), format!("*.{peers}"), peers.clone()] {
        names.extend(suffixes.iter().map(|suffix| format!("{service}{suffix}")));
    }
    if let Some(service) = &wanted.leader_service {
        names.extend(suffixes.iter().map(|suffix| format!("{service}{suffix}")));
    }
    // TLS libraries do not match a wildcard that is followed by a single label, so `POD.NAME-peers` is listed for each possible pod.
    names.retain(|name| *name != format!("*.{peers}"));
    names.extend((0..9).map(|ordinal| format!("{}-{ordinal}.{peers}", wanted.name)));
    names.extend(
        Pool::Arbiter
            .pods(wanted.sizes[Pool::Arbiter])
            .map(|pod| format!("{}.{peers}", wanted.name.pod(pod))),
    );
    if wanted.sizes[Pool::Learners] > 0 {
        let (read, headless) = (read_name(&wanted.name), learner_headless_name(wanted));
        let own = [headless.clone(), format!("*.{headless}")].into_iter().filter(|_| headless != peers);
        for service in own.chain([read]) {
            names.extend(suffixes.iter().map(|suffix| format!("{service}{suffix}")));
        }
        names.retain(|name| *name != format!("*.{headless}"));
        names.extend(
            (0..MAX_LEARNERS)
                .map(|ordinal| format!("{}-{ordinal}.{headless}", wanted.name.set(Pool::Learners))),
        );
    }
    names.extend(["localhost", "127.0.0.1", "::1"].map(str::to_owned));
    names.extend(wanted.tls.iter().flat_map(|tls| tls.extra_names.iter().cloned()));
    names
}
