//! Maintains the Secrets for `spec.tls`, and reads the user's certificates.
//!
//! Pods mount the user's Secret directly, so its renewal does not depend on the operator. Only CA certificates are copied.

use k8s_openapi::api::core::v1::{ConfigMap, Secret};
use k8s_openapi::jiff::Timestamp;
use kube::{Api, Client};
use outrigger_resources::certificates::client::ClientIssuer;
use outrigger_resources::certificates::provided::{self, Problem};
use outrigger_resources::certificates::{BUNDLE, Files, issued};
use outrigger_resources::cluster::build::{self, CLIENT_CA_FILE};
use outrigger_resources::crd::{ClientCaSource, DeletionPolicy, TlsSpec};
use outrigger_tls::{Cluster, Window};

use super::apply::{Obstacle, is_ours};
use super::certificates::{CertificateRequest, files, write};
use super::client_ca::{CaChange, retain};
use super::errors::{Doing as _, PassError};

/// The last good copy of `spec.tls.clientCA`, which stays trusted while its source is missing.
const PROVIDED_CA_FILE: &str = "provided-ca.crt";

/// The state of a cluster's client certificates. It is empty without `spec.tls`.
#[derive(Debug, Default)]
pub(crate) struct ClientTls {
    /// `None` unless its CA is stored and the members were told to trust it.
    pub(crate) issuer: Option<ClientIssuer>,
    /// The CA certificates that clients trust. Empty if the user's Secret has none.
    pub(crate) server_ca: Option<String>,
    pub(crate) problem: Option<Problem>,
    pub(crate) ca_change: CaChange,
    /// Why a Secret cannot be written.
    pub(crate) obstacles: Vec<Obstacle>,
}

/// What was read from the objects that `spec.tls` names.
#[derive(Debug, Default)]
struct Provided {
    /// The CA of the user's server certificate. `None` if the certificate cannot be used.
    server_ca: Option<String>,
    client_ca: Option<String>,
    problem: Option<Problem>,
}

/// Creates and renews the certificates. Like the peer certificates, they are renewed while the cluster is paused.
///
/// `is_switching`: some pods still serve a certificate from another Secret, so clients must keep trusting its CA.
pub(crate) async fn keep(
    client: &Client,
    request: CertificateRequest<'_>,
    is_switching: bool,
) -> Result<ClientTls, PassError> {
    let CertificateRequest { wanted, owner, settings, lifetimes, .. } = request;
    let Some(tls) = &wanted.tls else { return Ok(ClientTls::default()) };
    let api: Api<Secret> = Api::namespaced(client.clone(), &wanted.namespace);
    let secrets = [build::client_issuer_name(&wanted.name), build::client_certs_name(&wanted.name)];
    let mut live = [None, None];
    for (name, live) in secrets.iter().zip(&mut live) {
        let named = || format!("Secret {}/{name}", wanted.namespace);
        *live = api.get_opt(name).await.doing(|| format!("reading {}", named()))?;
        if live.as_ref().is_some_and(|live| !is_ours(live, &owner.uid, &wanted.name)) {
            return Ok(ClientTls {
                obstacles: vec![Obstacle::NameConflict(named())],
                ..ClientTls::default()
            });
        }
    }
    if wanted.paused && live.iter().all(Option::is_none) {
        return Ok(ClientTls::default());
    }
    let (now, names) = (Timestamp::now().as_second(), build::server_names(wanted, settings));
    let host = names.first().map_or("", String::as_str);
    let provided = read_provided(client, &wanted.namespace, tls, host, now).await?;
    let [stored_issuer, stored] = live.each_ref().map(|live| live.as_ref().map(files).unwrap_or_default());
    let cluster = Cluster { namespace: wanted.namespace.clone(), name: wanted.name.0.clone() };
    let issuer = ClientIssuer::renew(&stored_issuer, &cluster, now, lifetimes)?;
    // It is issued even if the user provides one, because outdated pods may still serve it.
    let server = issuer.server(issued(&stored, "tls"), &names, Window { now, lifetime: lifetimes.leaf })?;
    let previous = |file: &str| stored.get(file).map_or("", String::as_str);
    let bundle = issuer.bundle();
    let server_ca = match tls.secret_name {
        Some(_) => provided.server_ca.as_deref().unwrap_or(previous(BUNDLE)),
        None => bundle.as_str(),
    };
    let server_ca = provided::union(&[server_ca, if is_switching { previous(BUNDLE) } else { "" }]);
    let client_ca = match tls.client_ca {
        Some(_) => provided.client_ca.as_deref().unwrap_or(previous(PROVIDED_CA_FILE)),
        None => "",
    };
    let certificates = [
        ("tls.crt", server.certificate),
        ("tls.key", server.key),
        (BUNDLE, server_ca.clone()),
        (CLIENT_CA_FILE, provided::union(&[&bundle, client_ca])),
        (PROVIDED_CA_FILE, client_ca.to_owned()),
    ];
    let certificates = certificates.into_iter().filter(|(_, text)| !text.is_empty());
    let certificates: Files = certificates.map(|(file, text)| (file.to_owned(), text)).collect();
    // The CA is stored first, so that nothing is ever signed by one that is lost.
    for ((name, live), files) in secrets.into_iter().zip(live).zip([issuer.files(), certificates]) {
        if let Err(error) = write(&api, live, secret(request, name, &files)).await {
            let obstacles = vec![Obstacle::Refused(error.refusal()?)];
            return Ok(ClientTls { obstacles, problem: provided.problem, ..ClientTls::default() });
        }
    }
    Ok(ClientTls {
        issuer: Some(issuer),
        server_ca: Some(server_ca),
        problem: provided.problem,
        ca_change: CaChange::of(&bundle, &stored_issuer, &stored),
        obstacles: Vec::new(),
    })
}

fn secret(
    CertificateRequest { wanted, owner, .. }: CertificateRequest<'_>,
    name: String,
    files: &Files,
) -> Secret {
    let is_issuer = name == build::client_issuer_name(&wanted.name);
    // During a pause, the policy `Delete` may not have reached the PVCs yet.
    let is_retained = is_issuer && (wanted.deletion_policy == DeletionPolicy::Retain || wanted.paused);
    let mut secret = build::secret(wanted, owner, name, files);
    if is_retained {
        retain(&mut secret);
    }
    secret
}

async fn read_provided(
    client: &Client,
    namespace: &str,
    tls: &TlsSpec,
    host: &str,
    now: i64,
) -> Result<Provided, PassError> {
    let mut found = Provided::default();
    if let Some(name) = &tls.secret_name {
        let object = format!("Secret {namespace}/{name} (spec.tls.secretName)");
        match read_secret(client, namespace, name).await? {
            None => found.problem = Some(Problem::Missing(format!("{object} does not exist"))),
            Some(files) => {
                found.problem = provided::check_server(&object, &files, host, &tls.extra_names, now).err();
                let is_usable = !found.problem.as_ref().is_some_and(Problem::is_fatal);
                // A public CA's Secret has no ca.crt.
                found.server_ca =
                    is_usable.then(|| provided::ca_bundle(&object, &files, BUNDLE).unwrap_or_default());
            }
        }
    }
    if let Some(source) = &tls.client_ca {
        match read_client_ca(client, namespace, source).await? {
            Ok(bundle) => found.client_ca = Some(bundle),
            Err(problem) => found.problem = found.problem.filter(Problem::is_fatal).or(Some(problem)),
        }
    }
    Ok(found)
}

async fn read_client_ca(
    client: &Client,
    namespace: &str,
    source: &ClientCaSource,
) -> Result<Result<String, Problem>, PassError> {
    let (kind, name, files) = match &source.secret_name {
        Some(name) => ("Secret", name.as_str(), read_secret(client, namespace, name).await?),
        None => {
            let name = source.config_map_name.as_deref().unwrap_or_default();
            let api: Api<ConfigMap> = Api::namespaced(client.clone(), namespace);
            let map = api.get_opt(name).await.doing(|| format!("reading ConfigMap {namespace}/{name}"))?;
            ("ConfigMap", name, map.map(|map| map.data.unwrap_or_default()))
        }
    };
    let object = format!("{kind} {namespace}/{name} (spec.tls.clientCA)");
    let files = files.ok_or_else(|| Problem::Missing(format!("{object} does not exist")));
    Ok(files.and_then(|files| provided::ca_bundle(&object, &files, &source.key)))
}

async fn read_secret(client: &Client, namespace: &str, name: &str) -> Result<Option<Files>, PassError> {
    let api: Api<Secret> = Api::namespaced(client.clone(), namespace);
    let secret = api.get_opt(name).await.doing(|| format!("reading Secret {namespace}/{name}"))?;
    Ok(secret.as_ref().map(files))
}
