//! The namespaces that an operator looks after, and whether it may.

use std::time::Duration;

use kube::{Api, Client};
use outrigger_resources::crd::{RaftBackup, RaftCluster};

use crate::controller::objects::errors::ControllerError;
use crate::controller::objects::watched::{Seen, api};

/// How often a namespace is looked at that may not be read.
const LOOKED_AGAIN: Duration = Duration::from_secs(15);

/// Checks that the API server knows our resources, and that they may be read.
///
/// A namespace that is deleted takes the operator's rights in it along. That is reported, and the other namespaces are looked after.
pub(crate) async fn check_scopes(client: &Client, scopes: &[Option<&str>]) -> Result<(), ControllerError> {
    let mut refused = Vec::new();
    for scope in scopes {
        if let Err(error) = check_scope(client, *scope).await {
            if !matches!(error, ControllerError::NoRights { .. }) {
                return Err(error);
            }
            refused.push(error);
        }
    }
    let is_all = refused.len() == scopes.len();
    for error in refused {
        if is_all {
            return Err(error);
        }
        tracing::error!(error = outrigger_text::error_chain(&error), "a namespace is left out");
    }
    Ok(())
}

/// Resolves once a namespace may be read.
pub(crate) async fn until_readable(client: &Client, scope: Option<&str>) {
    while check_scope(client, scope).await.is_err() {
        tokio::time::sleep(LOOKED_AGAIN).await;
    }
}

async fn check_scope(client: &Client, scope: Option<&str>) -> Result<(), ControllerError> {
    check_list::<RaftCluster>(client, scope).await?;
    check_list::<RaftBackup>(client, scope).await
}

async fn check_list<K>(client: &Client, scope: Option<&str>) -> Result<(), ControllerError>
where
    K: kube::Resource<DynamicType = (), Scope = k8s_openapi::NamespaceResourceScope>
        + Clone
        + std::fmt::Debug,
{
    let all: Api<Seen<K>> = api(client, scope);
    let listed = all.list(&kube::api::ListParams::default().limit(1)).await;
    let resource = K::plural(&()).into_owned();
    listed.map(drop).map_err(|error| {
        let is_forbidden = matches!(&error, kube::Error::Api(status) if status.code == 403);
        let is_missing = matches!(&error, kube::Error::Api(status) if status.code == 404);
        let source = Box::new(error);
        if is_forbidden {
            let place = scope.map_or_else(|| "all namespaces".into(), |name| format!("namespace {name}"));
            ControllerError::NoRights { resource, place, source }
        } else if is_missing {
            ControllerError::NoDefinition { resource, source }
        } else {
            ControllerError::Unavailable(source)
        }
    })
}

/// One watch per namespace, because an operator with rights in some namespaces only may not watch all of them.
pub(crate) fn scopes(namespaces: &[String]) -> Vec<Option<&str>> {
    let mut named: Vec<&str> = namespaces.iter().map(String::as_str).collect();
    // A namespace that is given twice is watched once.
    named.sort_unstable();
    named.dedup();
    if named.is_empty() { vec![None] } else { named.into_iter().map(Some).collect() }
}

#[cfg(test)]
mod tests {
    use outrigger_kube::FakeApi;
    use serde_json::json;

    use super::*;

    #[tokio::test]
    async fn a_namespace_that_was_deleted_stops_nobody_but_a_missing_definition_does() {
        let path = |namespace: &str, resource: &str| {
            format!("/apis/outrigger.dev/v1alpha1/namespaces/{namespace}/{resource}")
        };
        let api = FakeApi::default();
        for namespace in ["billing", "shop"] {
            for resource in ["raftclusters", "raftbackups"] {
                api.put(&path(namespace, resource), json!({"metadata": {}, "items": []}));
            }
        }
        let check = async || check_scopes(&api.client(), &[Some("billing"), Some("shop")]).await;
        assert!(check().await.is_ok());
        api.refuse(&path("shop", "raftclusters"), 403);
        assert!(check().await.is_ok());
        api.refuse(&path("billing", "raftbackups"), 403);
        let error = check().await.unwrap_err().to_string();
        assert!(error.contains("raftbackups") && error.contains("namespace billing"), "{error}");
        api.refuse(&path("billing", "raftbackups"), 404);
        let error = check().await.unwrap_err().to_string();
        assert!(error.contains("apply crds/raftbackups.outrigger.dev.yaml"), "{error}");
        api.refuse(&path("billing", "raftbackups"), 500);
        assert!(matches!(check().await, Err(ControllerError::Unavailable(_))));
    }

    #[tokio::test(start_paused = true)]
    async fn a_namespace_that_comes_back_is_looked_after_again() {
        let (api, shop) = (FakeApi::default(), "/apis/outrigger.dev/v1alpha1/namespaces/shop");
        let client = api.client();
        let mut waiting = std::pin::pin!(until_readable(&client, Some("shop")));
        assert!(tokio::time::timeout(LOOKED_AGAIN * 3, &mut waiting).await.is_err());
        for resource in ["raftclusters", "raftbackups"] {
            api.put(&format!("{shop}/{resource}"), json!({"metadata": {}, "items": []}));
        }
        waiting.await;
    }

    #[test]
    fn namespaces_are_watched_one_by_one() {
        let named = |names: &[&str]| names.iter().map(ToString::to_string).collect::<Vec<_>>();
        assert_eq!(scopes(&[]), [None]);
        assert_eq!(scopes(&named(&["b", "a", "b"])), [Some("a"), Some("b")]);
    }
}
