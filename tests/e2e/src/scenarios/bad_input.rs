use anyhow::{Context, Result, ensure};
use outrigger_resources::crd::Phase;
use outrigger_tests::wait;
use serde_json::{Value, json};

use crate::kubectl::Kubectl;
use crate::subject::{self, CHANGE, Subject, condition, ensure_same_cluster, manifest};
use crate::writer::Writer;
use crate::{Outcome, World, seen};

pub(crate) async fn run(_world: &World, kubectl: &Kubectl) -> Result<Outcome> {
    let well = Subject::create(kubectl, "well", &json!({})).await?;
    let writer = Writer::start(well.service().await?)?;
    refused_at_once(kubectl).await?;
    said_in_a_condition(kubectl).await?;
    application_without_an_image(kubectl).await?;
    names(kubectl).await?;
    quota(kubectl).await?;
    pod_security(kubectl).await?;
    limit_range(kubectl).await?;
    unreadable(kubectl, &well).await?;
    well.ready().await?;
    let outcome = Outcome::of(writer.finish().await?);
    seen("the cluster beside them has kept every write, and still takes more");
    // After the load has ended: a Service that is made again has a new address, which the load does not know.
    deleted_by_hand(kubectl, &well).await?;
    edited_by_hand(kubectl, &well).await?;
    wrong_while_it_runs(kubectl, &well).await?;
    wrong_in_part(kubectl, &well).await?;
    Ok(outcome)
}

/// Errors that the CRD's rules find: `kubectl apply` fails, and names the field.
async fn refused_at_once(kubectl: &Kubectl) -> Result<()> {
    for (spec, named) in [
        (json!({"replicas": 4}), "1, 3, 5, 7 or 9"),
        (json!({"storage": {"size": "100Mi"}}), "storage.size"),
        (json!({"storage": {"size": "lots"}}), "storage.size"),
        (json!({"storage": {"size": "0.7Gi"}}), "4 × spec.consensus.quota"),
        (json!({"consensus": {"electionTimeout": "soon"}}), "electionTimeout"),
        (json!({"repair": {"policy": "Maybe"}}), "Unsupported value"),
        (json!({"replica": 3}), "unknown field"),
    ] {
        let said = kubectl.refused(&manifest("bad", &spec).to_string()).await?;
        ensure!(said.contains(named), "{spec} was refused with: {said}");
    }
    for memory in [json!("1.5Gi"), json!(1_610_612_736)] {
        let resources = json!({"limits": {"memory": memory, "cpu": 0.5}});
        let spec = json!({"sidecar": {"resources": resources}, "consensus": {"quota": "0.5Gi"}, "storage": {"size": "2.5Gi"}});
        let manifest = manifest("fraction", &spec).to_string();
        let applied = kubectl.try_run(&["apply", "--dry-run=server", "-f", "-"], Some(&manifest)).await?;
        ensure!(applied.ok, "{spec} was refused with: {}", applied.err);
    }
    seen("quantities are accepted as fractions and as integers");
    seen("what the definition's rules know is refused by kubectl apply, with field and rule");
    Ok(())
}

/// Errors that the CRD's rules cannot find: the status names them.
async fn said_in_a_condition(kubectl: &Kubectl) -> Result<()> {
    let container = |more: Value| json!({"template": {"spec": {"containers": [more]}}});
    let rows = [
        ("typo", json!({"template": {"spec": {"contaners": []}}}), "Stalled", "contaners"),
        ("named", container(json!({"name": "outrigger-sidecar", "image": "x"})), "Stalled", "outrigger-"),
        (
            "ports",
            container(json!({"name": "a", "image": "x", "ports": [{"containerPort": 2379}]})),
            "Stalled",
            "2379",
        ),
        ("networked", json!({"template": {"spec": {"hostNetwork": true}}}), "Stalled", "hostNetwork"),
    ];
    for (name, spec, kind, named) in rows {
        kubectl.apply(&manifest(name, &spec).to_string()).await?;
        let subject = Subject { kubectl: kubectl.clone(), name: name.to_owned() };
        let said = subject.told(kind).await?;
        ensure!(said.contains(named), "{name}: {kind} says: {said}");
        kubectl.run(&["delete", "raftcluster", name]).await?;
    }
    for (name, spec, named) in [
        ("pulled", json!({"sidecar": {"image": "registry.invalid/none:1"}}), "registry.invalid/none:1"),
        ("classless", json!({"storage": {"storageClassName": "no-such-class"}}), "no-such-class"),
    ] {
        kubectl.apply(&manifest(name, &spec).to_string()).await?;
        let subject = Subject { kubectl: kubectl.clone(), name: name.to_owned() };
        subject
            .until("the reason in the members' rows", |status| {
                let members = format!("{:?}", status.members);
                ensure!(members.contains(named), "{members}");
                ensure!(condition(status, "Ready").is_some_and(|(holds, _)| !holds), "it is Ready");
                Ok(())
            })
            .await?;
        if name == "classless" {
            resized_without_a_volume(&subject).await?;
        }
        kubectl.run(&["delete", "raftcluster", name]).await?;
    }
    seen("a typo, reserved names and ports, an unknown image and a missing class are said in the status");
    Ok(())
}

/// A first size of which no volume was ever made can be corrected: the claims are made again.
async fn resized_without_a_volume(subject: &Subject) -> Result<()> {
    subject.patch(&json!({"storage": {"size": "2Gi"}})).await?;
    let selected = format!("outrigger.dev/cluster={}", subject.name);
    let are_made_again = async || {
        let claims = subject.kubectl.get(&["pvc", "-l", &selected]).await?;
        let claims = claims.get("items").and_then(Value::as_array).context("no items")?;
        let sizes: Vec<_> =
            claims.iter().map(|claim| claim.pointer("/spec/resources/requests/storage")).collect();
        ensure!(sizes == [Some(&json!("2Gi")); 3], "they ask for {sizes:?}");
        Ok(())
    };
    wait::until_ok("claims of the corrected size", CHANGE, are_made_again).await
}

/// A member that is in step beside an application that cannot start: the cluster is Ready only once the application runs.
async fn application_without_an_image(kubectl: &Kubectl) -> Result<()> {
    let app = json!({"name": "app", "image": "localhost/outrigger-test/none:1", "imagePullPolicy": "Never"});
    let spec = json!({"replicas": 1, "template": {"spec": {"containers": [app]}}});
    kubectl.apply(&manifest("imageless", &spec).to_string()).await?;
    let subject = Subject { kubectl: kubectl.clone(), name: "imageless".to_owned() };
    subject
        .until("the pod that is waited for", |status| {
            let (is_ready, said) = condition(status, "Ready").context("there is no condition Ready")?;
            ensure!(
                !is_ready && said.contains("containers to start") && said.contains("imageless-0"),
                "{said}"
            );
            Ok(())
        })
        .await?;
    kubectl.apply(&manifest("imageless", &json!({"replicas": 1})).to_string()).await?;
    subject.ready().await?;
    kubectl.run(&["exec", "imageless-0", "-c", "app", "--", "/etcdctl", "put", "started", "yes"]).await?;
    // The pod has to be gone before the quota of pods is counted.
    kubectl.run(&["delete", "raftcluster", "imageless", "--cascade=foreground"]).await?;
    seen("an application that cannot start keeps its cluster from being Ready, until its image is corrected");
    Ok(())
}

/// Foreign objects with the names, and foreign pods with the labels, that the operator uses.
async fn names(kubectl: &Kubectl) -> Result<()> {
    let service = json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": "taken-client"},
        "spec": {"ports": [{"port": 80}], "selector": {"app": "somebody-else"}}});
    kubectl.apply(&service.to_string()).await?;
    kubectl.apply(&manifest("taken", &json!({})).to_string()).await?;
    let taken = Subject { kubectl: kubectl.clone(), name: "taken".to_owned() };
    let said = taken.told("NameConflict").await?;
    ensure!(said.contains("taken-client") && said.contains("rename or delete"), "{said}");
    let kept = kubectl.get(&["service", "taken-client"]).await?;
    ensure!(kept.pointer("/spec/selector/app").and_then(Value::as_str) == Some("somebody-else"), "{kept}");
    kubectl.run(&["delete", "service", "taken-client"]).await?;
    taken.ready().await?;
    taken.was_told("NameTaken").await?;
    kubectl.run(&["delete", "raftcluster", "taken"]).await?;
    let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "stranger", "labels": {"outrigger.dev/cluster": "well"}},
        "spec": {"containers": [{"name": "a", "image": "localhost/outrigger-test/etcdctl:1", "imagePullPolicy": "Never",
            "command": ["/busybox", "sleep", "1000000"]}]}});
    kubectl.apply(&pod.to_string()).await?;
    kubectl.run(&["wait", "--for=condition=Ready", "pod/stranger", "--timeout=60s"]).await?;
    seen("a foreign Service of our name is left alone and said; once it is gone, all goes on");
    Ok(())
}

async fn quota(kubectl: &Kubectl) -> Result<()> {
    let pods = kubectl.get(&["pods"]).await?;
    let pods = pods.get("items").and_then(Value::as_array).context("no items")?.len();
    let quota = json!({"apiVersion": "v1", "kind": "ResourceQuota", "metadata": {"name": "full"},
        "spec": {"hard": {"pods": (pods + 1).to_string()}}});
    kubectl.apply(&quota.to_string()).await?;
    kubectl.apply(&manifest("crowded", &json!({})).to_string()).await?;
    let crowded = Subject { kubectl: kubectl.clone(), name: "crowded".to_owned() };
    let said = crowded.told("ObjectRefused").await?;
    ensure!(said.contains("exceeded quota: full"), "{said}");
    kubectl.run(&["delete", "resourcequota", "full"]).await?;
    crowded.ready().await?;
    kubectl.run(&["delete", "raftcluster", "crowded"]).await?;
    seen("an exceeded quota is said, and when it is raised all goes on");
    Ok(())
}

async fn pod_security(kubectl: &Kubectl) -> Result<()> {
    let level = |level: &str| format!("pod-security.kubernetes.io/enforce={level}");
    let namespace = kubectl.namespace().to_owned();
    kubectl.run(&["label", "--overwrite", "namespace", &namespace, &level("restricted")]).await?;
    kubectl.apply(&manifest("strict", &json!({})).to_string()).await?;
    let strict = Subject { kubectl: kubectl.clone(), name: "strict".to_owned() };
    let said = strict.told("ObjectRefused").await?;
    ensure!(said.contains("violates PodSecurity") && said.contains("app"), "{said}");
    ensure!(!said.contains("outrigger-sidecar"), "the sidecar itself violates it: {said}");
    kubectl.run(&["label", "--overwrite", "namespace", &namespace, &level("baseline")]).await?;
    kubectl.run(&["delete", "raftcluster", "strict"]).await?;
    seen("a pod-security denial names the user's container, and not the sidecar");
    Ok(())
}

/// A memory limit that comes from the namespace's LimitRange, not from the spec.
async fn limit_range(kubectl: &Kubectl) -> Result<()> {
    let limits = json!({"apiVersion": "v1", "kind": "LimitRange", "metadata": {"name": "small"},
        "spec": {"limits": [{"type": "Container", "default": {"memory": "64Mi"}}]}});
    kubectl.apply(&limits.to_string()).await?;
    kubectl.apply(&manifest("limited", &json!({})).to_string()).await?;
    let limited = Subject { kubectl: kubectl.clone(), name: "limited".to_owned() };
    let said = limited.told("Undersized").await?;
    ensure!(said.contains("memory limit is 64Mi"), "{said}");
    kubectl.run(&["delete", "limitrange", "small"]).await?;
    kubectl.run(&["delete", "raftcluster", "limited"]).await?;
    seen("a limit of memory that the namespace gives and that is too low is said before anybody is killed");
    Ok(())
}

/// Objects that the operator cannot parse, for example because they were stored under another schema.
async fn unreadable(kubectl: &Kubectl, well: &Subject) -> Result<()> {
    let definition = "customresourcedefinition/raftclusters.outrigger.dev";
    let path = "/spec/versions/0/schema/openAPIV3Schema/properties/spec/properties/paused";
    let pointer = "{.spec.versions[0].schema.openAPIV3Schema.properties.spec.properties.paused}";
    let present = kubectl.run(&["get", definition, "-o", &format!("jsonpath={pointer}")]).await?;
    let output = "--output=jsonpath={.metadata.managedFields}";
    let managers = kubectl.run(&["get", definition, "--show-managed-fields", output]).await?;
    let replace = async |path: &str, value: &Value| {
        let patch = json!([{"op": "replace", "path": path, "value": value}]).to_string();
        kubectl.run(&["patch", definition, "--type=json", "-p", &patch]).await
    };
    replace(path, &json!({"x-kubernetes-preserve-unknown-fields": true})).await?;
    let odd = Subject { kubectl: kubectl.clone(), name: "odd".to_owned() };
    // The API server uses the new schema only a moment after it has accepted it.
    let stored = wait::until_ok("the odd object is stored", CHANGE, async || {
        kubectl.apply(&manifest("odd", &json!({"paused": "perhaps"})).to_string()).await
    });
    let stored = stored.await;
    replace(path, &serde_json::from_str(&present)?).await?;
    // Otherwise kubectl owns the schema from now on, and Helm's next change to it is a conflict.
    replace("/metadata/managedFields", &serde_json::from_str(&managers)?).await?;
    stored?;
    odd.was_told("Unreadable").await?;
    // An object that is nested too deeply for a JSON parser counts as unreadable too, also when an operator starts.
    let nested = (0..200).fold(json!(1), |inner, _| json!({"a": inner}));
    kubectl.apply(&manifest("deep", &json!({"template": {"x": nested}})).to_string()).await?;
    let operators = Kubectl::new("outrigger-system");
    operators.run(&["delete", "pods", "-l", "app.kubernetes.io/instance=outrigger", "--wait=true"]).await?;
    let deep = Subject { kubectl: kubectl.clone(), name: "deep".to_owned() };
    deep.was_told("Unreadable").await?;
    let generation = well.status().await?.observed_generation;
    well.patch(&json!({"sidecar": {"logLevel": "debug"}})).await?;
    let status = well.ready().await?;
    ensure!(status.observed_generation != generation, "{status:?}");
    kubectl.run(&["delete", "raftcluster", "odd", "deep"]).await?;
    seen("one that cannot be read is told of in an Event, and the others are looked after");
    Ok(())
}

async fn deleted_by_hand(kubectl: &Kubectl, well: &Subject) -> Result<()> {
    let before = well.status().await?;
    kubectl.run(&["delete", "service", "well-client", "well-peers"]).await?;
    kubectl.run(&["delete", "pdb", "well-voters"]).await?;
    kubectl.run(&["delete", "statefulset", "well", "--cascade=orphan"]).await?;
    kubectl
        .run(&[
            "patch",
            "raftcluster/well",
            "--subresource=status",
            "--type=merge",
            "-p",
            r#"{"status": {"phase": "QuorumLost", "voters": 9, "members": [], "leader": null}}"#,
        ])
        .await?;
    let back = async || {
        for what in ["service/well-client", "service/well-peers", "pdb/well-voters", "statefulset/well"] {
            kubectl.run(&["get", what]).await?;
        }
        anyhow::Ok(())
    };
    outrigger_tests::wait::until_ok("what was deleted", crate::subject::CHANGE, back).await?;
    let after = well.ready().await?;
    ensure_same_cluster(&before, &after)?;
    ensure!(after.voters == before.voters, "{} voters, and there were {}", after.voters, before.voters);
    seen("Services, budget and StatefulSet deleted by hand, status edited by hand: all is as before");
    Ok(())
}

/// Edits of the operator's objects are reverted, and an invalid edit of the status is reported.
async fn edited_by_hand(kubectl: &Kubectl, well: &Subject) -> Result<()> {
    let stray = json!({"spec": {"selector": {"app": "nobody"}}});
    kubectl.patch("service/well-client", &stray).await?;
    kubectl
        .patch("pdb/well-voters", &json!({"spec": {"selector": {"matchLabels": {"app": "nobody"}}}}))
        .await?;
    let orphan = json!({"metadata": {"ownerReferences": null}});
    for what in ["service/well-client", "pdb/well-voters", "secret/well-peer-tls", "configmap/well-client"] {
        kubectl.patch(what, &orphan).await?;
    }
    wait::until_ok("selectors as they were", CHANGE, async || {
        for what in ["service/well-client", "pdb/well-voters"] {
            let said =
                kubectl.get(&[what]).await?.pointer("/spec/selector").cloned().context("no selector")?;
            ensure!(!said.to_string().contains("nobody"), "{what} selects {said}");
        }
        anyhow::Ok(())
    })
    .await?;
    let status = well.ready().await?;
    ensure!(condition(&status, "NameConflict").is_none(), "its own objects stand in its way: {status:?}");
    // A claim is now larger than the spec: the CRD's rule about sizes must not reject later updates of the status.
    let claim = "pvc/outrigger-data-well-2";
    kubectl.patch(claim, &json!({"spec": {"resources": {"requests": {"storage": "2Gi"}}}})).await?;
    kubectl.patch("raftcluster/well", &json!({"metadata": {"labels": {"looked-at": "again"}}})).await?;
    well.patch(&json!({"repair": {"unhealthyAfter": "21s"}})).await?;
    well.ready().await?;
    let status = |founding: &Value| json!({"status": {"founding": founding}}).to_string();
    let edit = async |founding: &Value| {
        let patch = ["patch", "raftcluster/well", "--subresource=status", "--type=merge", "-p"];
        kubectl.run(&[&patch[..], &[&status(founding)]].concat()).await
    };
    let before = well.status().await?;
    edit(&json!({"state": "Latched", "clusterID": null})).await?;
    let said = well.told("Stalled").await?;
    ensure!(said.contains("status.founding.clusterID is missing"), "{said}");
    edit(&Value::Null).await?;
    let after = well.ready().await?;
    ensure_same_cluster(&before, &after)?;
    seen(
        "selectors edited by hand are put back; a claim grown by hand and a register edited by hand stop nothing for good",
    );
    Ok(())
}

/// The spec of a running cluster becomes invalid: the cluster is not Ready, and the rest of its status stays correct.
async fn wrong_while_it_runs(kubectl: &Kubectl, well: &Subject) -> Result<()> {
    let volumes = |name: &str| json!({"template": {"spec": {"volumes": [{"name": name, "emptyDir": {}}]}}});
    well.patch(&volumes("outrigger-mine")).await?;
    let said = well.told("Stalled").await?;
    ensure!(said.contains("spec.template.spec.volumes[0].name"), "{said}");
    let status = well.status().await?;
    ensure!(status.phase == Some(Phase::Stalled), "{status:?}");
    let leader = well.leader().await?;
    kubectl.run(&["delete", "pod", &leader, "--wait=false"]).await?;
    well.until("another leader, though the spec is wrong", |status| {
        let found = subject::leader(status)?;
        ensure!(found != leader, "{found} still leads");
        ensure!(condition(status, "Ready").is_some_and(|(holds, _)| !holds), "it is Ready");
        Ok(())
    })
    .await?;
    well.patch(&json!({"template": {"spec": {"volumes": null, "nodeSelectr": {}}}})).await?;
    let said = well.told("ObjectRefused").await?;
    ensure!(said.contains("nodeSelectr"), "{said}");
    let status = well.status().await?;
    ensure!(condition(&status, "Ready").is_some_and(|(holds, _)| !holds), "it is Ready: {status:?}");
    well.patch(&json!({"template": {"spec": {"nodeSelectr": null}}})).await?;
    well.ready().await?;
    seen("a spec that turns wrong is said, is not Ready, and hides nothing that happens meanwhile");
    Ok(())
}

/// A wrong schedule and a wrong template disable only themselves.
async fn wrong_in_part(kubectl: &Kubectl, well: &Subject) -> Result<()> {
    let backup = json!({"to": {"persistentVolumeClaim": {"claimName": "files"}}, "schedule": "0 24 * * *"});
    well.patch(&json!({"backup": backup, "template": {"spec": {"hostNetwork": true}}})).await?;
    let said = well.told("SpecInvalid").await?;
    ensure!(said.contains("spec.backup.schedule") && said.contains("everything else continues"), "{said}");
    kubectl.run(&["delete", "service", "well-client"]).await?;
    well.patch(&json!({"replicas": 1})).await?;
    well.until("one member, though parts of the spec are wrong", |status| {
        ensure!(status.voters == 1 && status.replicas == 1, "{status:?}");
        Ok(())
    })
    .await?;
    kubectl.run(&["get", "service", "well-client"]).await?;
    well.patch(&json!({"backup": null, "template": {"spec": {"hostNetwork": null}}})).await?;
    let status = well.ready().await?;
    ensure!(condition(&status, "SpecInvalid").is_none(), "{status:?}");
    seen("with a wrong schedule and a wrong template, the cluster is still scaled and its Service recreated");
    Ok(())
}
