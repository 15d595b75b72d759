//! Finds the API server and the proxy in front of it, as kubectl does.
//!
//! kube-rs compares `NO_PROXY` with the proxy's URL instead of the server's, so the proxy that it selects is replaced.

use std::net::IpAddr;
use std::os::unix::process::CommandExt as _;
use std::process::Command;

use hyper_util::client::proxy::matcher::Matcher;
use kube::Config;
use kube::config::{KubeConfigOptions, Kubeconfig, KubeconfigError};
use tonic::transport::Uri;

use super::args::Place;
use super::errors::PluginError;

const NO_PROXY: [&str; 2] = ["NO_PROXY", "no_proxy"];

/// The client configuration that the command line and the environment select.
pub(super) async fn config(place: &Place) -> Result<Config, PluginError> {
    drop_empty_no_proxy_entries();
    let options = KubeConfigOptions { context: place.context.clone(), ..KubeConfigOptions::default() };
    let unusable = |error| PluginError::Kubeconfig(Box::new(error));
    let kubeconfig = place.kubeconfig.as_ref().map_or_else(Kubeconfig::read, Kubeconfig::read_from);
    let configured = kubeconfig.as_ref().ok().and_then(|kubeconfig| proxy_url(kubeconfig, &options));
    let mut config = if place.kubeconfig.is_some() || place.context.is_some() {
        Config::from_custom_kubeconfig(kubeconfig.map_err(unusable)?, &options).await.map_err(unusable)?
    } else {
        Config::infer().await.map_err(|error| PluginError::NoConfig(Box::new(error)))?
    };
    let proxy = configured.or_else(|| from_environment(&config.cluster_url, |name| std::env::var(name).ok()));
    config.proxy_url = proxy.as_deref().map(parse).transpose().map_err(unusable)?;
    Ok(config)
}

/// Restarts the process with a `NO_PROXY` that kube-rs accepts. It rejects the empty entry that `NO_PROXY=$NO_PROXY,host` leaves, and a
/// process with threads cannot safely change its own environment.
fn drop_empty_no_proxy_entries() {
    let cleaned = NO_PROXY.into_iter().filter_map(|name| {
        let value = std::env::var(name).ok()?;
        let entries: Vec<&str> = value.split(',').filter(|entry| !entry.trim().is_empty()).collect();
        Some((name, entries.join(","))).filter(|(_, cleaned)| *cleaned != value)
    });
    let cleaned: Vec<(&str, String)> = cleaned.collect();
    if !cleaned.is_empty()
        && let Ok(program) = std::env::current_exe()
    {
        // If this fails, kube-rs reports the variable.
        drop(Command::new(program).args(std::env::args_os().skip(1)).envs(cleaned).exec());
    }
}

/// The `proxy-url` of the selected cluster, to which `NO_PROXY` does not apply.
fn proxy_url(kubeconfig: &Kubeconfig, options: &KubeConfigOptions) -> Option<String> {
    let name = options.context.as_ref().or(kubeconfig.current_context.as_ref())?;
    let context = kubeconfig.contexts.iter().find(|context| context.name == *name)?.context.as_ref()?;
    let cluster = kubeconfig.clusters.iter().find(|cluster| cluster.name == context.cluster)?;
    cluster.cluster.as_ref()?.proxy_url.clone().filter(|url| !url.is_empty())
}

/// The proxy for this server, by the rules of Go's `httpproxy` package.
fn from_environment(server: &Uri, variable: impl Fn(&str) -> Option<String>) -> Option<String> {
    let first = |names: [&str; 2]| names.into_iter().filter_map(&variable).find(|value| !value.is_empty());
    let (names, default_port) = if server.scheme_str() == Some("http") {
        (["HTTP_PROXY", "http_proxy"], 80)
    } else {
        (["HTTPS_PROXY", "https_proxy"], 443)
    };
    let proxy = first(names)?;
    let unbracketed = |host: &str| host.trim_matches(['[', ']']).to_owned();
    let host = unbracketed(server.host()?);
    let is_local = host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
    // hyper's matcher knows neither ports nor `*.`, and applies `*` to names only.
    let port = format!(":{}", server.port_u16().unwrap_or(default_port));
    let no_proxy = first(NO_PROXY).unwrap_or_default();
    let entries = no_proxy.split(',').map(str::trim).map(|entry| match entry {
        "*" => host.clone(),
        entry => unbracketed(entry.strip_suffix(&port).unwrap_or(entry).trim_start_matches('*')),
    });
    let matcher = Matcher::builder().all("proxy").no(entries.collect::<Vec<_>>().join(",")).build();
    (!is_local && matcher.intercept(server).is_some()).then_some(proxy)
}

/// A proxy without a scheme speaks HTTP. kube-rs lets a SOCKS5 proxy resolve names, so `socks5h` is the same as `socks5`.
fn parse(proxy: &str) -> Result<Uri, KubeconfigError> {
    let url = match proxy.split_once("://") {
        None => format!("http://{proxy}"),
        Some(("socks5h", rest)) => format!("socks5://{rest}"),
        Some(_) => proxy.to_owned(),
    };
    url.parse().map_err(KubeconfigError::ParseProxyUrl)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_proxy_is_compared_with_the_server() {
        for (server, no_proxy, is_proxied) in [
            ("https://api.example:6443", "", true),
            ("https://api.example:6443", "proxy.example", true),
            ("https://api.example:6443", "other, api.example", false),
            ("https://api.example:6443", "example", false),
            ("https://api.example:6443", "*.example", false),
            ("https://api.example:6443", "api.example:6443", false),
            ("https://api.example:6443", "api.example:443", true),
            ("https://192.0.2.1", "192.0.2.0/24", false),
            ("https://192.0.2.1", "*", false),
            ("https://[2001:db8::1]:6443", "[2001:db8::1]:6443", false),
            ("https://localhost:6443", "", false),
            ("https://[::1]:6443", "", false),
            ("http://api.example", "", false),
        ] {
            let variable = |name: &str| match name {
                "https_proxy" => Some("proxy.example:3128".to_owned()),
                "NO_PROXY" => Some(no_proxy.to_owned()),
                _ => None,
            };
            let proxy = from_environment(&server.parse().unwrap(), variable);
            assert_eq!(proxy.is_some(), is_proxied, "{server} with NO_PROXY={no_proxy}");
        }
    }

    #[test]
    fn a_proxy_keeps_its_credentials_and_gets_a_scheme() {
        assert_eq!(parse("me:secret@proxy:3128").unwrap(), "http://me:secret@proxy:3128/");
        assert_eq!(parse("socks5h://proxy:1080").unwrap(), "socks5://proxy:1080/");
    }
}
