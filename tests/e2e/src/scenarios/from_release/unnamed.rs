//! Clusters that were open to everyone because they had no `spec.access`, and that nobody edits before the upgrade.

use anyhow::Result;
use outrigger_resources::cluster::build::CLIENT_PORT;
use serde_json::json;

use super::TAG;
use crate::kubectl::Kubectl;
use crate::scenarios::network::probe::{Client, Servers};
use crate::scenarios::upgrade::rolled_out;
use crate::seen;
use crate::subject::Subject;

const OPEN: &[u16] = &[CLIENT_PORT];

/// One cluster with an application and one without.
pub(super) struct Unnamed {
    kubectl: Kubectl,
    other: Kubectl,
}

impl Unnamed {
    pub(super) async fn start(kubectl: &Kubectl) -> Result<Self> {
        let other = kubectl.sibling("other");
        other.reset_namespace().await?;
        Subject::create(kubectl, "with-app", &json!({"replicas": 1, "access": null})).await?;
        Subject::create(kubectl, "bare", &json!({"replicas": 1, "access": null, "template": null})).await?;
        let stranger = Client { kubectl: &other, pod: "stranger" };
        stranger.start().await?;
        Servers::find(kubectl, &["with-app-0", "bare-0"], OPEN).await?.admit(&[(stranger, OPEN)]).await?;
        Ok(Self { kubectl: kubectl.clone(), other })
    }

    pub(super) async fn check(self) -> Result<()> {
        let Self { kubectl, other } = &self;
        let (neighbor, stranger) =
            (Client { kubectl, pod: "shop-0" }, Client { kubectl: other, pod: "stranger" });
        for (name, for_neighbor) in [("with-app", &[][..]), ("bare", OPEN)] {
            rolled_out(kubectl, name, TAG).await?;
            let member = Servers::find(kubectl, &[&format!("{name}-0")], OPEN).await?;
            member.admit(&[(neighbor, for_neighbor), (stranger, &[])]).await?;
        }
        seen(
            "without spec.access, a cluster with an application now has the scope Pod, and one without has Namespace",
        );
        Ok(())
    }
}
