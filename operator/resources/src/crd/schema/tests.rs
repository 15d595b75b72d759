use serde_json::json;

use super::*;

fn document(spec: &Value) -> Value {
    json!({"apiVersion": API_VERSION, "kind": KIND, "metadata": {"name": "orders"}, "spec": spec})
}

fn violations(spec: &Value) -> Vec<String> {
    match check(&document(spec), None) {
        Ok(_) => Vec::new(),
        Err(found) => found.iter().map(ToString::to_string).collect(),
    }
}

#[test]
fn an_empty_spec_is_a_cluster_of_three_with_every_default() {
    let cluster = check(&document(&json!({})), None).unwrap();
    assert_eq!(cluster.spec.replicas, 3);
    assert_eq!(cluster.spec.consensus.election_timeout, "1s");
    assert_eq!(cluster.spec.storage.size, "4Gi");
    assert!(!cluster.spec.paused);
}

#[test]
fn a_section_whose_lines_are_all_comments_has_its_defaults() {
    let spec = json!({"replicas": null, "consensus": null, "storage": {"size": null}});
    let cluster = check(&document(&spec), None).unwrap();
    assert_eq!(cluster.spec, check(&document(&json!({})), None).unwrap().spec);
}

#[test]
fn lists_and_maps_are_checked_like_other_fields() {
    let claim = |modes: Value| {
        let spec =
            json!({"accessModes": modes, "volumeMode": null, "resources": {"requests": {"storage": "1Gi"}}});
        json!({"volumeClaimTemplates": [{"metadata": {"name": "data"}, "spec": spec}]})
    };
    assert_eq!(violations(&claim(json!(["ReadWriteOnce"]))), [""; 0]);
    let labels = |labels: Value| json!({"storage": {"metadata": {"labels": labels}}});
    for (spec, expected) in [
        (claim(json!([])), "spec.volumeClaimTemplates[0].spec.accessModes: must not be empty"),
        (claim(json!(vec!["ReadWriteOnce"; 5])), "accessModes: must be at most 4 items"),
        (labels(json!({"version": 1})), "spec.storage.metadata.labels.version: must be of type string"),
        (
            labels((0..257).map(|key| (format!("k{key}"), "v")).collect()),
            "labels: must be at most 256 entries",
        ),
    ] {
        let found = violations(&spec);
        assert!(matches!(&found[..], [only] if only.contains(expected)), "{expected}: {found:?}");
    }
}

#[test]
fn every_rule_names_its_field_and_what_stands_there() {
    let rows = [
        (json!({"replicas": 4}), "spec.replicas", "1, 3, 5, 7 or 9", "4"),
        (json!({"replicas": 11}), "spec.replicas", "from 1 to 9", "11"),
        (json!({"replicas": "three"}), "spec.replicas", "type integer", "three"),
        (json!({"replica": 3}), "spec.replica", "unknown field", ""),
        (json!({"storage": {"sise": "4Gi"}}), "spec.storage.sise", "unknown field", ""),
        (json!({"deletionPolicy": "Keep"}), "spec.deletionPolicy", "one of Retain, Delete", "Keep"),
        (json!({"storage": {"size": "lots"}}), "spec.storage.size", "must be a quantity", "lots"),
        (json!({"storage": {"size": "1e999"}}), "spec.storage.size", "must be a quantity", "1e999"),
        (json!({"consensus": {"quota": "1e999"}}), "spec.consensus.quota", "must be a quantity", "1e999"),
        (json!({"storage": {"size": "1.3"}}), "spec.storage.size", "4 × spec.consensus.quota", "1.3"),
        (json!({"storage": {"size": "2.4Gi"}}), "spec.storage.size", "4 × spec.consensus.quota", "2.4Gi"),
        (json!({"storage": {"size": 1024}}), "spec.storage.size", "4 × spec.consensus.quota", "1024"),
        (json!({"storage": {"size": "64.1Ti"}}), "spec.storage.size", "at most 64Ti", "64.1Ti"),
        (json!({"storage": {"size": true}}), "spec.storage.size", "whole number or a string", "true"),
        (json!({"storage": {"size": "2Gi"}}), "spec.storage.size", "4 × spec.consensus.quota + 512Mi", "2Gi"),
        (
            json!({"storage": {"size": "59.4Gi"}, "consensus": {"quota": "46Gi"}}),
            "spec.storage.size",
            "1.25 × spec.consensus.quota + 2Gi",
            "59.4Gi",
        ),
        (json!({"consensus": {"quota": "1Mi"}}), "spec.consensus.quota", "16Mi to 64Gi", "1Mi"),
        (
            json!({"consensus": {"electionTimeout": "soon"}}),
            "spec.consensus.electionTimeout",
            "duration",
            "soon",
        ),
        (
            json!({"consensus": {"electionTimeout": "90s"}}),
            "spec.consensus.electionTimeout",
            "100ms to 60s",
            "90s",
        ),
        (
            json!({"consensus": {"electionTimeout": "400ms"}}),
            "spec.consensus.electionTimeout",
            "5 × spec.consensus.heartbeatInterval",
            "400ms",
        ),
        (
            json!({"sidecar": {"resources": {"limits": {"memory": "64Mi"}}}}),
            "spec.sidecar.resources.limits.memory",
            "at least 128Mi",
            "64Mi",
        ),
        (json!({"sidecar": {"logLevel": "loud"}}), "spec.sidecar.logLevel", "one of error", "loud"),
        (json!({"repair": {"unhealthyAfter": "0s"}}), "spec.repair.unhealthyAfter", "1s to 24h", "0s"),
    ];
    for (spec, field, rule, value) in rows {
        let found = violations(&spec);
        assert_eq!(found.len(), 1, "{spec} gave {found:?}");
        assert!(found[0].starts_with(&format!("{field}: ")), "{spec} gave {found:?}");
        assert!(found[0].contains(rule), "{spec} gave {found:?}");
        assert!(found[0].contains(value), "{spec} gave {found:?}");
    }
}

#[test]
fn a_volume_of_either_minimum_is_accepted() {
    for (quota, size) in [("16Mi", "576Mi"), ("512Mi", "2560Mi"), ("1Gi", "3328Mi"), ("46Gi", "59.5Gi")] {
        let found = violations(&json!({"storage": {"size": size}, "consensus": {"quota": quota}}));
        assert!(found.is_empty(), "{found:?}");
    }
}

#[test]
fn edges_of_the_arithmetic_are_accepted() {
    let rows = [
        json!({"consensus": {"quota": "512Mi"}, "storage": {"size": "2560Mi"}}),
        json!({"sidecar": {"resources": {"limits": {"memory": "128Mi", "cpu": 2}}}}),
        json!({"consensus": {"electionTimeout": "500ms", "heartbeatInterval": "100ms"}}),
        json!({"template": {"spec": {"containers": [{"name": "app", "image": "x"}]}}}),
        json!({"replicas": 9}),
    ];
    for spec in rows {
        assert_eq!(violations(&spec), Vec::<String>::new(), "{spec}");
    }
}

#[test]
fn quantities_are_accepted_in_every_form_of_kubernetes() {
    for memory in
        [json!("1.5Gi"), json!("1.3Gi"), json!("+2G"), json!("15e8"), json!(1_610_612_736), json!(null)]
    {
        for cpu in [json!("500m"), json!(0.5), json!(2)] {
            let spec = json!({"sidecar": {"resources": {"limits": {"memory": memory, "cpu": cpu}}}});
            assert_eq!(violations(&spec), Vec::<String>::new(), "{spec}");
        }
    }
    for spec in [
        json!({"consensus": {"quota": "0.5Gi"}, "storage": {"size": "2.5Gi"}}),
        json!({"consensus": {"quota": 536_870_912}, "storage": {"size": 2_684_354_560_u64}}),
        json!({"application": {"limit": "0.25Gi"}, "storage": {"size": "5.5Gi"}}),
    ] {
        assert_eq!(violations(&spec), Vec::<String>::new(), "{spec}");
        let cluster = check(&document(&spec), None).unwrap();
        assert_eq!(quantity::bytes(&cluster.spec.consensus.quota), Some(512 << 20), "{spec}");
    }
}

#[test]
fn one_below_the_edges_is_refused() {
    let rows = [
        json!({"storage": {"size": "2559Mi"}}),
        json!({"storage": {"size": 2_684_354_559_u64}}),
        json!({"sidecar": {"resources": {"limits": {"memory": "127Mi"}}}}),
        json!({"consensus": {"electionTimeout": "499ms"}}),
    ];
    for spec in rows {
        assert_eq!(violations(&spec).len(), 1, "{spec}");
    }
}

#[test]
fn names_are_checked_as_an_api_server_and_our_rule_would() {
    let long = "a".repeat(41);
    for (name, rule) in [
        ("a.b", "no dot"),
        (long.as_str(), "at most 40 characters"),
        ("Orders", "lower-case"),
        ("-a", "beginning"),
    ] {
        let mut document = document(&json!({}));
        document["metadata"]["name"] = json!(name);
        let found = check(&document, None).unwrap_err();
        assert_eq!(found.len(), 1, "{name}: {found:?}");
        let said = found[0].to_string();
        assert!(said.starts_with("metadata.name: ") && said.contains(rule), "{said}");
        assert!(said.ends_with(&format!("(found {name:?})")), "{said}");
    }
}

#[test]
fn the_storage_class_can_be_changed_added_or_dropped() {
    let with = |class: Option<&str>| document(&json!({"storage": {"storageClassName": class}}));
    for (before, after) in [(Some("fast"), Some("slow")), (None, Some("fast")), (Some("fast"), None)] {
        let old = check(&with(before), None).unwrap();
        assert!(check(&with(after), Some(&old)).is_ok(), "{before:?} → {after:?}");
    }
}

#[test]
fn the_size_is_compared_with_what_is_provisioned_not_with_the_old_spec() {
    let mut typo = document(&json!({"storage": {"size": "400Gi"}}));
    let old = check(&typo, None).unwrap();
    typo["status"] = json!({"provisionedStorage": "4Gi"});
    typo["spec"]["storage"]["size"] = json!("4Gi");
    assert!(check(&typo, Some(&old)).is_ok(), "a typo must not be for ever");
    typo["spec"]["storage"]["size"] = json!("3Gi");
    assert!(check(&typo, Some(&old)).is_ok(), "a rollback must apply");
    let (wanted, _) = crate::cluster::validate::read(&serde_json::from_value(typo).unwrap());
    assert_eq!(wanted.storage_size, "4Gi");
}

#[test]
fn the_definition_stays_far_below_what_kubectl_apply_can_annotate() {
    // Client-side apply stores the object as JSON in an annotation, and all annotations together may have 256 KiB.
    let json = serde_json::to_string(&RaftCluster::crd()).unwrap();
    assert!(json.len() < 128 * 1024, "{} bytes", json.len());
}

#[test]
fn the_definition_carries_lists_that_merge_by_key_scale_and_columns() {
    let definition = serde_json::to_value(RaftCluster::crd()).unwrap();
    let version = &definition["spec"]["versions"][0];
    let status = &version["schema"]["openAPIV3Schema"]["properties"]["status"]["properties"];
    assert_eq!(status["members"]["x-kubernetes-list-map-keys"], json!(["name"]));
    assert_eq!(status["conditions"]["x-kubernetes-list-map-keys"], json!(["type"]));
    assert_eq!(version["subresources"]["scale"]["specReplicasPath"], ".spec.replicas");
    let columns: Vec<&str> = version["additionalPrinterColumns"]
        .as_array()
        .unwrap()
        .iter()
        .map(|column| column["name"].as_str().unwrap())
        .collect();
    assert_eq!(
        columns,
        [
            "Voters",
            "Ready",
            "Leader",
            "Phase",
            "Version",
            "Term",
            "Fault-tolerance",
            "Apps",
            "Singleton",
            "Age"
        ]
    );
    assert_eq!(definition["spec"]["names"]["shortNames"], json!(["rcl"]));
}

/// An API server refuses formats that it does not know for a type, and unsigned ones are among them.
#[test]
fn the_schema_has_no_unsigned_formats() {
    let text = yaml(&RaftCluster::crd()).unwrap();
    assert!(!text.contains("uint"), "{text}");
}

fn s3() -> Value {
    json!({"s3": {"endpoint": "https://s3.example", "bucket": "backups"}})
}

#[test]
fn a_backup_has_one_place_to_go_to_and_every_mistake_is_named() {
    let with = |patch: Value| {
        let mut to = s3();
        for (field, value) in patch.as_object().unwrap() {
            to["s3"][field] = value.clone();
        }
        json!({"to": to})
    };
    assert_eq!(violations(&json!({"backup": {"to": s3(), "schedule": "0 */6 * * *"}})), Vec::<String>::new());
    let rows = [
        (json!({}), "spec.backup.to", "required"),
        (json!({"to": {}}), "spec.backup.to", "one of s3, azure, gcs and persistentVolumeClaim"),
        (with(json!({"endpoint": "http://s3.example"})), "spec.backup.to.s3.endpoint", "allowPlaintext"),
        (with(json!({"prefix": "a/../b"})), "spec.backup.to.s3.prefix", "a relative path"),
        (with(json!({"prefix": "/a"})), "spec.backup.to.s3.prefix", "a relative path"),
        (with(json!({"bucket": "A"})), "spec.backup.to.s3.bucket", "bucket's name"),
        (
            json!({"to": s3(), "encryption": {"recipients": ["age1…"]}}),
            "spec.backup.encryption.recipients[0]",
            "must match",
        ),
        (json!({"to": {"gcs": {"bucket": "gs://a"}}}), "spec.backup.to.gcs.bucket", "must match"),
        (json!({"to": s3(), "schedule": "hourly"}), "spec.backup.schedule", "five fields"),
        (json!({"to": s3(), "keep": {"last": 0}}), "spec.backup.keep.last", "from 1 to 10000"),
        (
            json!({"to": {"persistentVolumeClaim": {"claimName": "a", "path": ".."}}}),
            "spec.backup.to.persistentVolumeClaim.path",
            "a relative path",
        ),
    ];
    for (backup, field, rule) in rows {
        let found = violations(&json!({ "backup": backup }));
        let named = found.iter().any(|found| found.starts_with(field) && found.contains(rule));
        assert!(named, "{backup}: {found:?}");
    }
}

#[test]
fn a_restore_time_needs_its_zone() {
    for (time, errors) in
        [("2026-11-29T12:04:00.5+01:00", 0), ("2026-11-29T12:04:00", 1), ("2026-11-29 12:04", 1)]
    {
        let from = json!({"s3": s3()["s3"], "latest": "shop/orders", "toTime": time});
        assert_eq!(
            violations(&json!({"bootstrap": {"restoreFrom": {"from": from}}})).len(),
            errors,
            "{time}"
        );
    }
}

#[test]
fn a_snapshot_to_begin_with_can_be_mended_until_the_founding_begins_and_not_be_added_later() {
    let with = |bootstrap: Option<&str>, state: &str| {
        let mut cluster = check(&document(&json!({})), None).unwrap();
        cluster.spec.bootstrap = bootstrap
            .map(|backup| serde_json::from_value(json!({"restoreFrom": {"backup": backup}})).unwrap());
        let status = json!({"founding": {"state": state}});
        cluster.status = serde_json::from_value(status).ok();
        cluster
    };
    let rows = [
        (Some("typo"), "None", Some("right"), true),
        (None, "None", Some("right"), true),
        (Some("typo"), "Permitted", Some("right"), false),
        (Some("right"), "Permitted", Some("right"), true),
        (Some("right"), "Permitted", None, false),
        (Some("typo"), "AbandoningRestore", Some("right"), true),
        (Some("right"), "AbandoningRestore", None, false),
        (None, "Latched", Some("right"), false),
        (Some("right"), "Latched", None, true),
    ];
    for (before, state, after, is_taken) in rows {
        let taken = with(after, state).validate_cel_update(&with(before, state));
        assert_eq!(taken.is_ok(), is_taken, "{before:?} {state} {after:?}: {taken:?}");
    }
}

#[test]
fn the_schedules_of_a_cron_job_are_admitted() {
    let with =
        |line: &str| violations(&json!({"backup": {"to": s3(), "schedule": line, "timeZone": "Etc/UTC"}}));
    let minutes: Vec<String> = (0..60).map(|minute| minute.to_string()).collect();
    let long = format!("{} * * * *", minutes.join(","));
    for line in ["0 0/6 * * *", "@daily", "@midnight", "@every 1h30m", " 0\t3 ? JAN mon ", &long] {
        assert_eq!(with(line), Vec::<String>::new(), "{line}");
    }
    for line in ["@dayly", "@every", "CRON_TZ=UTC 0 3 * * *", "0 3 * *"] {
        assert!(with(line).concat().starts_with("spec.backup.schedule"), "{line}");
    }
}

#[test]
fn only_an_optional_restore_can_be_added_to_a_running_cluster() {
    let spec = |field: &str, is_optional: bool| {
        let from = json!({"s3": s3()["s3"], field: "shop/orders", "startEmptyIfNone": is_optional});
        json!({"bootstrap": {"restoreFrom": {"from": from}}})
    };
    assert!(violations(&spec("key", true)).concat().contains("startEmptyIfNone requires latest"));
    for (state, is_optional, allowed) in
        [("Latched", true, true), ("Latched", false, false), ("Permitted", true, false)]
    {
        let mut old = check(&document(&json!({})), None).unwrap();
        old.status = serde_json::from_value(json!({"founding": {"state": state}})).unwrap();
        let new = check(&document(&spec("latest", is_optional)), Some(&old));
        assert_eq!(new.is_ok(), allowed, "{state} {is_optional}: {new:?}");
    }
}

#[test]
fn jobs_take_any_labels_except_the_selectors() {
    let jobs = json!({
        "labels": {"egress": "s3"}, "annotations": {"iam.amazonaws.com/role": "backup"},
        "resources": {"limits": {"cpu": 1, "memory": "1.5Gi"}},
    });
    assert_eq!(violations(&json!({ "jobs": jobs })), Vec::<String>::new());
    let member = violations(&json!({"jobs": {"labels": {"outrigger.dev/cluster": "orders"}}}));
    assert!(member.concat().starts_with("spec.jobs.labels"), "{member:?}");
}

#[test]
fn the_client_port_settings_are_checked() {
    let peers = json!([{"namespaceSelector": {}}]);
    for (spec, field) in [
        (json!({"tls": {}, "auth": {"localUser": "app"}, "access": {"from": peers}}), ""),
        (json!({"auth": {"enabled": false}, "access": {"scope": "Pod"}}), ""),
        (
            json!({"tls": {"extraNames": ["*.example.com", "2001:db8::1"], "clientCA": {"secretName": "a.b"}}}),
            "",
        ),
        (json!({"clients": {"maxRequestSize": 16_777_216, "watchProgressNotifyInterval": "1h30m"}}), ""),
        (json!({"application": {"raiseVersionAfter": "never"}}), ""),
        (json!({"application": {"raiseVersionAfter": "0s"}}), ""),
        (json!({"application": {"raiseVersionAfter": "721h"}}), "spec.application.raiseVersionAfter"),
        (json!({"application": {"raiseVersionAfter": "1d"}}), "spec.application.raiseVersionAfter"),
        (
            json!({"application": {"raiseVersionAfter": "99999999999999h"}}),
            "spec.application.raiseVersionAfter",
        ),
        (json!({"auth": {}}), "spec.auth"),
        (json!({"auth": {"allowPlaintext": false}}), "spec.auth"),
        (json!({"auth": {"allowPlaintext": true}, "audit": {"writePrefixes": ["/é $(A)/"]}}), ""),
        (json!({"audit": {"writePrefixes": ["a\0"]}}), "spec.audit.writePrefixes"),
        (json!({"auth": {}, "tls": {"mode": "Permissive"}}), "spec.auth"),
        (json!({"tls": {"secretName": "../pods"}}), "spec.tls.secretName"),
        (json!({"tls": {"extraNames": ["https://example.com"]}}), "spec.tls.extraNames"),
        (json!({"tls": {"clientCA": {}}}), "spec.tls.clientCA"),
        (
            json!({"tls": {"clientCA": {"secretName": "a"}, "clientCertificates": "None"}}),
            "spec.tls.clientCA",
        ),
        (json!({"access": {"scope": "Pod", "from": peers}}), "spec.access.from"),
        (json!({"clients": {"maxRequestSize": "17Mi"}}), "spec.clients.maxRequestSize"),
        (json!({"clients": {"maxRequestSize": "1e999"}}), "spec.clients.maxRequestSize"),
        (json!({"clients": {"maxTxnOps": 0}}), "spec.clients.maxTxnOps"),
        (
            json!({"clients": {"watchProgressNotifyInterval": "1ms"}}),
            "spec.clients.watchProgressNotifyInterval",
        ),
    ] {
        let found = violations(&spec).concat();
        assert_eq!(found.split(": ").next(), Some(field), "{spec}: {found}");
    }
}

#[test]
fn a_local_traffic_policy_needs_a_service_that_has_external_traffic() {
    for (service, allowed) in [
        (json!({"externalTrafficPolicy": "Local", "type": "NodePort"}), true),
        (json!({"externalTrafficPolicy": "Cluster"}), true),
        (json!({"externalTrafficPolicy": "Local", "type": "ClusterIP"}), false),
        (json!({"externalTrafficPolicy": "Local"}), false),
    ] {
        let found = violations(&json!({"leaderService": service})).concat();
        let field = if allowed { "" } else { "spec.leaderService.externalTrafficPolicy" };
        assert_eq!(found.split(": ").next(), Some(field), "{service}: {found}");
    }
}

#[test]
fn auth_can_be_removed_only_after_it_was_disabled() {
    for (enabled, allowed) in [(true, false), (false, true)] {
        let old = check(&document(&json!({"tls": {}, "auth": {"enabled": enabled}})), None).unwrap();
        assert_eq!(check(&document(&json!({"tls": {}})), Some(&old)).is_ok(), allowed, "{enabled}");
    }
}

/// Collects the fields whose description in `installed` is not the one in `declared`, the schema before kube rewrites it.
fn changed_descriptions(declared: &Value, installed: &Value, path: &str, found: &mut Vec<String>) {
    let declared = declared.pointer("/anyOf/0").unwrap_or(declared);
    if let Some(items) = declared.get("items") {
        changed_descriptions(items, &installed["items"], path, found);
    }
    for (name, field) in declared.get("properties").and_then(Value::as_object).into_iter().flatten() {
        let (path, installed) = (format!("{path}.{name}"), &installed["properties"][name]);
        if field.get("description").is_some_and(|text| *text != installed["description"]) {
            found.push(path.clone());
        }
        changed_descriptions(field, installed, &path, found);
    }
}

#[test]
fn every_field_keeps_its_own_description() {
    fn changed<Resource: CustomResourceExt + schemars::JsonSchema>() -> Vec<String> {
        let settings = schemars::generate::SchemaSettings::default().with(|all| all.inline_subschemas = true);
        let declared = settings.into_generator().into_root_schema_for::<Resource>();
        let definition = serde_json::to_value(Resource::crd()).unwrap();
        let installed = definition.pointer("/spec/versions/0/schema/openAPIV3Schema").unwrap();
        let mut found = Vec::new();
        changed_descriptions(declared.as_value(), installed, Resource::crd_name(), &mut found);
        found
    }
    let found = [
        changed::<RaftCluster>(),
        changed::<crate::crd::RaftBackup>(),
        changed::<crate::crd::user::RaftUser>(),
    ]
    .concat();
    assert!(found.is_empty(), "add the transform `keep_field_description` to {found:?}");
}
