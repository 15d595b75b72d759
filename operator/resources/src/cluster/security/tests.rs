//! Renders objects, feeds them back as the live state, and checks the next reconcile's decisions.

mod gate;
mod singleton;

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;

use serde_json::{Value, json};

use super::*;
use crate::certificates::provided::Problem;
use crate::cluster::budget::Needed;
use crate::cluster::build::{Blueprint, Children, DEFAULT_ACCESS_LABEL, children, server_names};
use crate::cluster::facts::Answer;
use crate::cluster::ids::PodId;
use crate::cluster::plan::fixture::healthy;
use crate::cluster::validate::validate;
use crate::cluster::volumes::templates;

/// The objects of one namespace.
struct World {
    cluster: RaftCluster,
    settings: Settings,
    set: Option<StatefulSet>,
    pods: Vec<Pod>,
    claims: Vec<PersistentVolumeClaim>,
    generated: Option<NetworkPolicy>,
    own_policies: Vec<NetworkPolicy>,
}

impl World {
    fn new(spec: Value, default_access: AccessScope) -> Self {
        Self {
            cluster: RaftCluster::new("orders", serde_json::from_value(spec).unwrap()),
            settings: Settings {
                sidecar_image: "example.test/outrigger:1".into(),
                cluster_domain: "cluster.local".into(),
                operator_namespace: "outrigger-system".into(),
                user_ids: true,
                network_policies: true,
                default_access,
            },
            set: None,
            pods: Vec::new(),
            claims: Vec::new(),
            generated: None,
            own_policies: Vec::new(),
        }
    }

    fn running(spec: Value) -> Self {
        let mut world = Self::new(spec, AccessScope::Namespace);
        world.apply();
        world.restart(3);
        world
    }

    fn wanted(&self) -> Wanted {
        validate(&self.cluster).unwrap()
    }

    fn posture(&self) -> Posture {
        let workload = Workload {
            others: Vec::new(),
            set: self.set.as_ref(),
            pods: self.pods.iter().collect(),
            claims: self.claims.iter().collect(),
        };
        let policies: Vec<_> = self.generated.iter().chain(&self.own_policies).cloned().collect();
        Posture::of(Inputs {
            cluster: &self.cluster,
            wanted: &self.wanted(),
            settings: &self.settings,
            workload: &workload,
            policies: Some(&policies),
        })
    }

    fn edit(&mut self, spec: Value) -> Children {
        self.cluster.spec = serde_json::from_value(spec).unwrap();
        self.apply()
    }

    fn apply(&mut self) -> Children {
        let posture = self.posture();
        let children = children(Blueprint {
            arbiters: 0,
            ready_voters: None,
            kept_cluster: None,
            wanted: &self.wanted(),
            spec: &self.cluster.spec,
            owner: &OwnerReference::default(),
            pods: 3,
            claim_templates: self.set.as_ref().and_then(templates),
            needed: Needed::None,
            exposure: posture.exposure,
            gate_rules: &posture.gate_rules,
            files_owner: "",
            hostname: "",
            clears_scratch: false,
            server_ca: None,
            settings: &self.settings,
        });
        self.set = serde_json::from_value(children.stateful_set.clone()).unwrap();
        self.claims =
            serde_json::from_value(children.stateful_set["spec"]["volumeClaimTemplates"].clone()).unwrap();
        if !posture.keeps_policy {
            self.generated = children.policy.clone();
        }
        children
    }

    /// Replaces the first `count` pods with pods of the current template.
    fn restart(&mut self, count: usize) {
        let template = self.set.clone().unwrap().spec.unwrap().template;
        self.pods.resize(3, Pod::default());
        self.pods[..count].fill(Pod {
            metadata: template.metadata.unwrap(),
            spec: template.spec,
            status: None,
        });
    }

    fn report_auth_enabled(&mut self) {
        let condition = json!({
            "type": "AuthEnabled", "status": "True", "reason": "AuthEnabled", "message": "",
            "lastTransitionTime": "2026-01-01T00:00:00Z",
        });
        self.cluster.status = serde_json::from_value(json!({"conditions": [condition]})).unwrap();
    }

    fn add_policy(&mut self, spec: Value) {
        self.own_policies
            .push(serde_json::from_value(json!({"metadata": {"name": "own"}, "spec": spec})).unwrap());
    }

    fn goal(&self) -> AuthGoal {
        self.posture().auth_goal(&self.wanted())
    }

    fn open_access(&self) -> (bool, &'static str) {
        let verdict = self.posture().open_access(&self.settings, false, Enforcement::Enforced);
        (verdict.holds, verdict.reason.as_str())
    }

    /// The sources of the generated policy's rules for a TCP port. A rule without `from` gives `"everyone"`.
    fn admitted(&self, port: i64) -> Value {
        let rules = json!(self.generated.as_ref().unwrap().spec.as_ref().unwrap().ingress);
        let covers = |range: &Value| {
            let first = range["port"].as_i64().unwrap_or_default();
            range["protocol"] == "TCP" && (first..=range["endPort"].as_i64().unwrap_or(first)).contains(&port)
        };
        let rules = rules
            .as_array()
            .unwrap()
            .iter()
            .filter(|rule| rule["ports"].as_array().unwrap().iter().any(covers));
        let mut sources: Vec<Value> = rules
            .flat_map(|rule| rule["from"].as_array().cloned().unwrap_or(vec![json!("everyone")]))
            .collect();
        sources.dedup();
        Value::Array(sources)
    }
}

fn sidecar(children: &Children) -> &Value {
    let pod = &children.stateful_set["spec"]["template"]["spec"];
    pod.pointer("/initContainers/0").unwrap_or(&pod["containers"][0])
}

fn has_flag(children: &Children, flag: &str) -> bool {
    sidecar(children)["args"].as_array().unwrap().contains(&json!(flag))
}

fn secured() -> Value {
    json!({"access": {"scope": "Open"}, "tls": {}, "auth": {"localUser": "app"}})
}

fn application() -> Value {
    json!({"spec": {"containers": [{"name": "app", "image": "x"}]}})
}

#[test]
fn a_spec_without_the_new_fields_gets_no_new_flags() {
    let children = World::new(json!({"access": {}, "clients": {}}), AccessScope::Namespace).apply();
    let arguments: Vec<String> = serde_json::from_value(sidecar(&children)["args"].clone()).unwrap();
    assert_eq!(PortFlags::among(&arguments), PortFlags::default());
    assert_eq!(arguments.len(), 12, "{arguments:?}");
    assert_eq!(
        arguments[3],
        "--advertise-client=http://$(POD_NAME).orders-peers.default.svc.cluster.local:2379"
    );
    assert_eq!(sidecar(&children)["volumeMounts"].as_array().unwrap().len(), 3);
}

#[test]
fn each_setting_becomes_its_flag() {
    let https = "--advertise-client=https://$(POD_NAME).orders-peers.default.svc.cluster.local:2379";
    let trusted = "--trusted-ca-file=/etc/outrigger/client-certs/client-ca.crt";
    for (spec, flag, expected) in [
        (json!({"tls": {}}), "--client-plaintext=loopback", true),
        (json!({"tls": {}}), "--cert-file=/etc/outrigger/client-certs/tls.crt", true),
        (json!({"tls": {}}), "--client-cert-optional", true),
        (json!({"tls": {}}), trusted, true),
        (json!({"access": {}, "tls": {}}), https, true),
        (json!({"access": {}, "tls": {"mode": "Permissive"}}), https, false),
        (json!({"tls": {"mode": "Permissive"}}), "--client-plaintext=all", true),
        (json!({"tls": {"secretName": "own"}}), "--key-file=/etc/outrigger/server-tls/tls.key", true),
        (json!({"tls": {"clientCertificates": "None"}}), trusted, false),
        (json!({"tls": {"clientCertificates": "Required"}}), "--client-cert-optional", false),
        (json!({"tls": {}, "auth": {"localUser": "$(POD_NAME)"}}), "--local-user=$$(POD_NAME)", true),
        (json!({"access": {"scope": "Pod"}}), "--listen-client=127.0.0.1:2379", true),
        (json!({"access": {"scope": "Pod"}}), "--advertise-client=http://127.0.0.1:2379", true),
        (json!({"clients": {"maxRequestSize": "2M"}}), "--max-request-bytes=2000000", true),
        (json!({"clients": {"maxTxnOps": 500}}), "--max-txn-ops=500", true),
        (
            json!({"clients": {"watchProgressNotifyInterval": "1m5s"}}),
            "--watch-progress-notify-interval=65000ms",
            true,
        ),
        (json!({"clients": {"maxConnections": 7}}), "--max-client-connections=7", true),
        (json!({"clients": {"maxConcurrentStreams": 0}}), "--max-concurrent-streams=0", true),
        (json!({"clients": {"maxWatchStreams": 9}}), "--max-watch-streams=9", true),
    ] {
        let children = World::new(spec.clone(), AccessScope::Namespace).apply();
        assert_eq!(has_flag(&children, flag), expected, "{spec}: {flag}");
    }
}

#[test]
fn clients_are_told_an_endpoint_that_the_certificate_covers() {
    let service = "orders-client.default.svc.cluster.local";
    for (spec, endpoint) in [
        (json!({"access": {}, "tls": {"mode": "Permissive"}}), format!("{service}:2379")),
        (json!({"access": {}, "tls": {}}), format!("https://{service}:2379")),
        (json!({"tls": {}, "access": {"scope": "Pod"}}), "127.0.0.1:2379".to_owned()),
    ] {
        assert_eq!(World::running(spec).apply().config.data.unwrap()["ETCDCTL_ENDPOINTS"], endpoint);
    }
    let world = World::running(json!({"tls": {"extraNames": ["etcd.example.com"]}}));
    let names = server_names(&world.wanted(), &world.settings);
    for host in [
        service,
        "orders-client",
        "orders-8.orders-peers",
        "orders-1.orders-peers.default.svc",
        "::1",
        "etcd.example.com",
    ] {
        assert!(outrigger_tls::covers(&names, host), "{host}: {names:?}");
    }
}

#[test]
fn a_cluster_created_with_auth_is_never_open() {
    let mut world = World::new(secured(), AccessScope::Namespace);
    assert!(has_flag(&world.apply(), "--require-auth"));
    world.restart(3);
    assert_eq!((world.goal(), world.open_access()), (AuthGoal::Enable, (false, "AuthRequired")));
    world.set = None;
    assert!(has_flag(&world.apply(), "--require-auth"), "the flag survives a recreated StatefulSet");
    world.edit(json!({"tls": {}, "auth": {"localUser": "other"}}));
    assert_eq!(world.goal(), AuthGoal::Enable, "a rolling update cannot finish while clients are rejected");
}

#[test]
fn a_running_cluster_is_secured_in_one_update_and_only_after_its_last_pod() {
    let mut world = World::running(json!({"access": {"scope": "Open"}}));
    let first = world.edit(secured());
    assert!(has_flag(&first, "--local-user=app") && !has_flag(&first, "--require-auth"));
    world.restart(2);
    assert_eq!((world.goal(), world.open_access()), (AuthGoal::Leave, (true, "NoAuthentication")));
    world.restart(3);
    assert_eq!(world.goal(), AuthGoal::Enable);
    world.report_auth_enabled();
    assert_eq!(world.apply().stateful_set, first.stateful_set);
    world.pods.pop();
    assert_eq!(world.goal(), AuthGoal::Leave, "a missing pod may come from the previous template");
}

#[test]
fn auth_is_disabled_only_on_request_and_after_no_pod_requires_it() {
    let mut world = World::running(secured());
    let children = world.edit(json!({"tls": {}, "auth": {"enabled": false, "localUser": "app"}}));
    assert!(has_flag(&children, "--local-user=app") && !has_flag(&children, "--require-auth"));
    world.restart(2);
    assert_eq!(world.goal(), AuthGoal::Leave);
    world.restart(3);
    assert_eq!(world.goal(), AuthGoal::Disable);
    world.edit(json!({}));
    world.restart(3);
    assert_eq!(world.goal(), AuthGoal::Leave);
}

#[test]
fn replacing_a_scope_with_auth_in_one_edit_leaves_no_gap() {
    for scope in ["Pod", "Namespace"] {
        let mut world = World::running(json!({"access": {"scope": scope}}));
        world.edit(secured());
        world.restart(3);
        let children = world.apply();
        assert_eq!(has_flag(&children, "--listen-client=127.0.0.1:2379"), scope == "Pod");
        assert!(!world.open_access().0 && world.admitted(2379) != json!(["everyone"]), "{scope}");
        assert_eq!(world.goal(), AuthGoal::Enable, "{scope}");
        world.report_auth_enabled();
        assert!(!has_flag(&world.apply(), "--listen-client=127.0.0.1:2379"));
        assert_eq!(world.admitted(2379), json!(["everyone"]), "{scope}");
    }
}

#[test]
fn the_policy_neither_widens_nor_narrows_what_the_spec_does_not_name() {
    let (everyone, nobody, namespace) = (json!(["everyone"]), json!([]), json!([{"podSelector": {}}]));
    let team = json!({"namespaceSelector": {"matchExpressions": [{"key": "team", "operator": "Exists"}]}});
    let operator =
        json!({"key": "app.kubernetes.io/name", "operator": "NotIn", "values": ["outrigger-operator"]});
    let of_team = json!({"namespaceSelector": team["namespaceSelector"], "podSelector": {"matchExpressions": [operator]}});
    let members = json!({"podSelector": {"matchLabels": {"outrigger.dev/cluster": "orders"}}});
    for (access, default, without_policy, with_default_deny) in [
        (json!({"scope": "Open"}), AccessScope::Pod, &everyone, &nobody),
        (json!({"scope": "Pod"}), AccessScope::Namespace, &nobody, &nobody),
        (json!({}), AccessScope::Namespace, &namespace, &namespace),
        (json!({"scope": "Peers"}), AccessScope::Namespace, &json!([members]), &json!([members])),
        (
            json!({"from": [team]}),
            AccessScope::Namespace,
            &json!([members, of_team]),
            &json!([members, of_team]),
        ),
    ] {
        let mut world = World::new(json!({"access": access}), default);
        world.apply();
        assert_eq!(&world.admitted(2379), without_policy, "{access} {default:?}");
        assert_eq!([world.admitted(8080), world.admitted(2381)], [everyone.clone(), everyone.clone()]);
        assert_eq!(world.open_access().0, *without_policy == everyone, "{access} {default:?}");
        world.add_policy(json!({"podSelector": {}, "policyTypes": ["Ingress"]}));
        world.apply();
        assert_eq!(&world.admitted(2379), with_default_deny, "{access} {default:?}");
        assert_eq!([world.admitted(8080), world.admitted(2381)], [nobody.clone(), nobody.clone()]);
        assert_eq!(world.admitted(2380).as_array().unwrap().len(), 3);
        assert!(!world.open_access().0, "{access} {default:?}");
    }
}

#[test]
fn other_policies_count_as_kubernetes_applies_them() {
    let own = json!({"matchLabels": {"app": "shop"}});
    let allowing = |rule: Value| json!({"podSelector": own, "ingress": [rule]});
    for (policy, isolates, opens) in [
        (json!({"podSelector": own}), true, false),
        (json!({"podSelector": own, "policyTypes": ["Egress"]}), false, false),
        (json!({"podSelector": {"matchLabels": {"app": "other"}}, "ingress": [{}]}), false, false),
        (allowing(json!({})), true, true),
        (allowing(json!({"ports": [{"port": 8080}, {"port": 2379, "protocol": "UDP"}]})), true, false),
        (allowing(json!({"ports": [{"port": 2000, "endPort": 3000}]})), true, true),
        (
            allowing(json!({"ports": [{"port": "etcd-client"}], "from": [{"namespaceSelector": {}}]})),
            true,
            true,
        ),
        (allowing(json!({"from": [{"namespaceSelector": {}, "podSelector": own}]})), true, false),
        (allowing(json!({"from": [{"ipBlock": {"cidr": "0.0.0.0/0"}}]})), true, true),
    ] {
        let spec = json!({"access": {}, "template": {"metadata": {"labels": {"app": "shop"}}}});
        for mut world in [World::running(spec.clone()), World::new(spec, AccessScope::Namespace)] {
            world.add_policy(policy.clone());
            world.apply();
            assert_eq!(
                (world.posture().exposure.is_isolated, world.open_access().0),
                (isolates, opens),
                "{policy}"
            );
        }
    }
    let mut world = World::new(json!({"access": {}}), AccessScope::Namespace);
    world.settings.network_policies = false;
    assert_eq!(world.open_access(), (true, "NetworkPoliciesDisabled"));
}

#[test]
fn no_label_of_stored_volumes_opens_a_cluster_beyond_its_namespace() {
    let namespace = json!([{"podSelector": {}}]);
    for (label, has_application, is_pod) in [
        (None, false, false),
        (Some("Open"), false, false),
        (Some("Namespace"), false, false),
        (Some("Pod"), false, true),
        (None, true, true),
        (Some("Open"), true, true),
        (Some("Namespace"), true, true),
    ] {
        let spec = if has_application { json!({"template": application()}) } else { json!({}) };
        let mut world = World::new(spec, AccessScope::Namespace);
        world.apply();
        let labels = world.claims[0].metadata.labels.as_mut().unwrap();
        labels.remove(DEFAULT_ACCESS_LABEL);
        labels.extend(label.map(|label| (DEFAULT_ACCESS_LABEL.to_owned(), label.to_owned())));
        (world.set, world.generated) = (None, None);
        // The first reconcile has only the PVCs, and the second has the StatefulSet.
        for _ in 0..2 {
            assert_eq!(world.posture().error, None);
            assert_eq!(has_flag(&world.apply(), "--listen-client=127.0.0.1:2379"), is_pod, "{label:?}");
            assert_eq!(world.admitted(2379), if is_pod { json!([]) } else { namespace.clone() }, "{label:?}");
        }
    }
}

#[test]
fn a_new_cluster_admits_other_pods_only_if_its_spec_says_so() {
    let auth = json!({"enabled": true});
    for (spec, is_refused, scope) in [
        (json!({}), true, AccessScope::Pod),
        (json!({"tls": {}, "auth": {"enabled": false}}), true, AccessScope::Pod),
        (json!({"template": {"spec": {"containers": []}}}), true, AccessScope::Pod),
        (json!({"template": application()}), false, AccessScope::Pod),
        (json!({"template": application(), "tls": {}, "auth": auth}), false, AccessScope::Pod),
        (json!({"tls": {}, "auth": auth}), false, AccessScope::Namespace),
        (json!({"template": application(), "access": {}}), false, AccessScope::Namespace),
    ] {
        let world = World::new(spec.clone(), AccessScope::Namespace);
        let posture = world.posture();
        assert_eq!(
            (posture.error.is_some(), posture.exposure.scope(&world.wanted())),
            (is_refused, scope),
            "{spec}"
        );
    }
    for spec in [json!({"template": application()}), json!({"access": {"scope": "Peers"}})] {
        let mut world = World::running(spec);
        assert!(
            has_flag(&world.edit(json!({})), "--listen-client=127.0.0.1:2379"),
            "removing a field opens nothing"
        );
    }
}

#[test]
fn a_policy_that_is_not_enforced_is_open_access_unless_the_members_protect_the_keys() {
    for (spec, expected) in [
        (json!({"access": {}}), (true, "NetworkPolicyNotEnforced")),
        (json!({"access": {"scope": "Peers"}}), (true, "NetworkPolicyNotEnforced")),
        (json!({"template": application()}), (false, "PodOnly")),
        (json!({"tls": {}, "auth": {}}), (false, "AuthRequired")),
    ] {
        let world = World::running(spec);
        let verdict = world.posture().open_access(&world.settings, false, Enforcement::NotEnforced);
        assert_eq!((verdict.holds, verdict.reason.as_str()), expected);
        assert_eq!(world.posture().relies_on_policies(false), expected.0);
    }
    let mut world = World::new(json!({"access": {}}), AccessScope::Namespace);
    world.settings.operator_namespace = "default".to_owned();
    world.apply();
    assert_eq!(
        world.admitted(2379)[0]["podSelector"]["matchExpressions"][0]["values"],
        json!(["outrigger-operator"])
    );
}

#[test]
fn the_tls_condition_names_the_most_serious_problem() {
    let mut world = World::running(json!({"tls": {}}));
    let mut facts = healthy(3);
    assert!(world.posture().tls_ready(None, &facts).holds);
    world.edit(json!({"tls": {"secretName": "own"}}));
    assert!(world.posture().serves_other_certificate());
    assert_eq!(world.posture().tls_ready(None, &facts).reason.as_str(), "WaitingForPods");
    world.restart(3);
    let (posture, expiring) = (world.posture(), Problem::Expiring(String::new()));
    assert_eq!(posture.tls_ready(Some(&expiring), &facts).reason.as_str(), "CertificateExpiring");
    if let Answer::Report(report) = &mut facts.pods.get_mut(&PodId::main(1)).unwrap().answer {
        report.tls_problem = "no key".to_owned();
    }
    assert_eq!(posture.tls_ready(Some(&expiring), &facts).message, "orders-1: no key");
    assert_eq!(
        posture.tls_ready(Some(&Problem::Missing(String::new())), &facts).reason.as_str(),
        "CertificateMissing"
    );
}

#[test]
fn the_auth_condition_is_true_only_if_a_leader_said_so() {
    let disabled = json!({"auth": {"enabled": false}});
    for (spec, enabled, was_enabled, expected) in [
        (json!({}), Some(false), true, None),
        (json!({}), None, true, Some((true, "AuthEnabled"))),
        (secured(), None, false, Some((false, "WaitingForLeader"))),
        (secured(), None, true, Some((true, "AuthEnabled"))),
        (secured(), Some(false), true, Some((false, "SyncFailed"))),
        (disabled.clone(), Some(true), true, Some((true, "SyncFailed"))),
        (disabled, Some(false), true, Some((false, "AuthDisabled"))),
    ] {
        let world = World::running(spec.clone());
        let pending = enabled.map(|_| Pending { reason: Reason::SyncFailed, message: String::new() });
        let verdict =
            world.posture().auth_enabled(&world.wanted(), &AuthState { enabled, pending }, was_enabled);
        assert_eq!(
            verdict.map(|verdict| (verdict.holds, verdict.reason.as_str())),
            expected,
            "{spec} {enabled:?}"
        );
    }
}

#[test]
fn plaintext_credentials_and_a_former_local_user_last_until_the_last_pod_is_updated() {
    let mut world =
        World::running(json!({"access": {}, "auth": {"allowPlaintext": true, "localUser": "a$b"}}));
    world.edit(json!({"tls": {}, "auth": {"localUser": "app"}}));
    world.restart(2);
    assert!(world.posture().plaintext_credentials().is_some());
    assert_eq!(
        world.posture().pod_auth(),
        PodAuth { former_local_users: ["a$b".to_owned()].into(), is_required: true }
    );
    world.restart(3);
    assert_eq!(world.posture().plaintext_credentials(), None);
    assert!(world.posture().pod_auth().former_local_users.is_empty());
}
