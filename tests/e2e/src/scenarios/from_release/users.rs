//! The release's `examples/secure.yaml`, and credentials that the released operator has issued.

use anyhow::{Result, ensure};
use serde_json::json;

use super::{TAG, apply_example, fixture_to_record, record};
use crate::containers::Containers;
use crate::kubectl::Kubectl;
use crate::scenarios::secure::{DENIED, fails, login, succeeds};
use crate::scenarios::upgrade::rolled_out;
use crate::subject::Subject;
use crate::user::User;
use crate::{Released, seen};

/// The example's RaftUser, which has a certificate.
const BILLING: &str = "billing";
/// A RaftUser with a current and a previous password.
const REPORTS: &str = "reports";
const SECRETS: [&str; 2] = ["secret/billing-vault", "secret/reports-vault"];

/// The example's cluster, and its state before the upgrade.
pub(super) struct SecuredCluster {
    vault: Subject,
    pods: Containers,
    secrets: String,
    /// etcdctl's flags for the two users' credentials.
    logins: [Vec<String>; 3],
}

impl SecuredCluster {
    pub(super) async fn start(release: &Released, kubectl: &Kubectl) -> Result<Self> {
        let vault = Subject { kubectl: kubectl.clone(), name: "vault".to_owned() };
        apply_example(release, kubectl, "secure.yaml").await?;
        vault.ready().await?;
        let [billing, reports] = [BILLING, REPORTS].map(|name| User { cluster: &vault, name });
        let mut passwords = Vec::new();
        for rotation in [0, 1] {
            let permissions = json!([{"access": "ReadWrite", "prefix": "/billing/"}]);
            reports.apply(json!({"permissions": permissions, "rotation": rotation})).await?;
            reports.until("Synced").await?;
            passwords.push(vec![login(reports).await?]);
        }
        billing.until("Synced").await?;
        // One pod mounts the certificate. The other has only the CA, so that a password cannot fall back to the certificate.
        tokio::try_join!(billing.start_pod(), reports.start_pod())?;
        if let Some(path) = fixture_to_record(release, "users") {
            let objects = [&["raftuser/billing", "raftuser/reports"][..], &SECRETS].concat();
            record(path, &kubectl.get(&objects).await?).await?;
        }
        let certificate = ["--cert=/secret/tls.crt", "--key=/secret/tls.key"].map(str::to_owned).into();
        let logins = [certificate, passwords.remove(0), passwords.remove(0)];
        let (pods, secrets) = (Containers::of(kubectl, "vault").await?, secrets(kubectl).await?);
        let secured = Self { vault, pods, secrets, logins };
        secured.check_logins().await?;
        Ok(secured)
    }

    /// Checks that the upgrade has changed no Secret, has recreated no pod, and has locked out no client.
    pub(super) async fn check(self) -> Result<()> {
        let kubectl = &self.vault.kubectl;
        rolled_out(kubectl, "vault", TAG).await?;
        for (name, after) in Containers::of(kubectl, "vault").await?.0 {
            ensure!(after.uid == self.pods.pod(&name)?.uid, "{name} was recreated");
        }
        // The new operator has processed the users once it reports a new one.
        let added = User { cluster: &self.vault, name: "added" };
        added.apply(json!({})).await?;
        added.until("Synced").await?;
        ensure!(secrets(kubectl).await? == self.secrets, "a RaftUser's Secret has changed");
        self.check_logins().await?;
        seen(
            "the released operator's certificate and both of its passwords still work, with the same permissions",
        );
        Ok(())
    }

    async fn check_logins(&self) -> Result<()> {
        for (pod, login) in [BILLING, REPORTS, REPORTS].into_iter().zip(&self.logins) {
            let put = |key| login.iter().map(String::as_str).chain(["put", key, "1"]).collect::<Vec<_>>();
            succeeds(&self.vault.kubectl, pod, &put("/billing/a")).await?;
            fails(&self.vault.kubectl, pod, &put("/other"), DENIED).await?;
        }
        Ok(())
    }
}

async fn secrets(kubectl: &Kubectl) -> Result<String> {
    kubectl.run(&[&["get", "--output=jsonpath={.items[*].data}"][..], &SECRETS].concat()).await
}
