use k8s_openapi::api::batch::v1::Job;

use super::super::CLUSTER_LABEL;
use super::*;
use crate::cluster::validate::validate;
use crate::crd::RaftCluster;

fn made(spec: Value, user_ids: bool) -> Value {
    running(Verb::Save, spec, user_ids)
}

fn running(verb: Verb, spec: Value, user_ids: bool) -> Value {
    let cluster = RaftCluster::new("orders", serde_json::from_value(spec).unwrap());
    let wanted = validate(&cluster).unwrap();
    let settings = Settings {
        sidecar_image: "example.test/outrigger:1".into(),
        cluster_domain: "cluster.local".into(),
        operator_namespace: "outrigger-system".into(),
        user_ids,
        network_policies: true,
        default_access: crate::crd::AccessScope::Namespace,
    };
    let store = &cluster.spec.backup.as_ref().unwrap().to;
    job(JobBlueprint {
        identity: None,
        name: "x-save",
        owner: &OwnerReference { uid: "u".into(), ..OwnerReference::default() },
        wanted: &wanted,
        spec: &cluster.spec,
        generation: Some(7),
        settings: &settings,
        store,
        account: cluster.spec.backup.as_ref().unwrap().service_account_name.as_deref(),
        command: &Command::new(verb),
    })
}

fn strings(of: &Value) -> Vec<&str> {
    of.as_array().unwrap().iter().filter_map(Value::as_str).collect()
}

#[test]
fn its_pods_are_no_members_and_run_where_members_may() {
    let template = json!({
        "metadata": {"annotations": {"a": "b", "sidecar.istio.io/inject": "true"}},
        "spec": {
            "imagePullSecrets": [{"name": "pull"}], "tolerations": [{"key": "gpu"}], "containers": [{"name": "app"}],
            "affinity": {"nodeAffinity": {"a": 1}, "podAntiAffinity": {"b": 2}},
        },
    });
    let to = json!({"persistentVolumeClaim": {"claimName": "files", "path": "prod"}});
    let job = made(json!({"template": template, "backup": {"to": to}}), true);
    assert!(serde_json::from_value::<Job>(job.clone()).is_ok());
    let template = &job["spec"]["template"];
    let labels = template["metadata"]["labels"].as_object().unwrap();
    assert!(!labels.contains_key(CLUSTER_LABEL), "a Service would send clients to it");
    assert_eq!(labels["outrigger.dev/job-of"], "orders");
    assert_eq!(template["metadata"]["annotations"]["a"], "b");
    assert_eq!(template["metadata"]["annotations"]["sidecar.istio.io/inject"], "false");
    let pod = &template["spec"];
    assert_eq!(
        (&pod["imagePullSecrets"][0]["name"], &pod["tolerations"][0]["key"]),
        (&json!("pull"), &json!("gpu"))
    );
    let archiver = json!({"matchLabels": {"outrigger.dev/archive-claim": "files"}});
    let term = json!({"labelSelector": archiver, "topologyKey": "kubernetes.io/hostname"});
    let pods = json!({"preferredDuringSchedulingIgnoredDuringExecution": [{"weight": 100, "podAffinityTerm": term}]});
    assert_eq!(pod["affinity"], json!({"nodeAffinity": {"a": 1}, "podAffinity": pods}));
    assert_eq!(pod["containers"].as_array().unwrap().len(), 1, "the application stays out of it");
    let arguments = strings(&pod["containers"][0]["args"]);
    assert_eq!(arguments[..4], ["backup", "save", "--folder=/var/lib/outrigger/store", "--folder-path=prod"]);
    assert_eq!(pod["securityContext"]["fsGroup"], USER);
}

#[test]
fn the_users_keys_go_into_the_pod_by_name_alone() {
    let s3 = json!({"endpoint": "https://s3.example", "bucket": "files", "prefix": "prod", "pathStyle": true,
            "credentialsSecret": "keys", "caConfigMap": "ca"});
    let job = made(json!({"backup": {"to": {"s3": s3}, "serviceAccountName": "cloud"}}), false);
    let pod = &job["spec"]["template"]["spec"];
    let container = &pod["containers"][0];
    assert_eq!(
        container["env"][0]["valueFrom"]["secretKeyRef"],
        json!({"name": "keys", "key": "AWS_ACCESS_KEY_ID", "optional": false})
    );
    assert_eq!(container["env"][2]["valueFrom"]["secretKeyRef"]["optional"], true);
    let arguments = strings(&container["args"]);
    for wanted in
        ["--s3-endpoint=https://s3.example", "--s3-path-style", "--s3-ca-file=/etc/outrigger/store-ca/ca.crt"]
    {
        assert!(arguments.contains(&wanted), "{arguments:?}");
    }
    assert!(!arguments.contains(&"--s3-allow-plaintext"), "{arguments:?}");
    assert_eq!(
        (&pod["serviceAccountName"], &pod["automountServiceAccountToken"]),
        (&json!("cloud"), &json!(false))
    );
    assert_eq!(
        (&pod["securityContext"], &container["securityContext"]["runAsUser"]),
        (&Value::Null, &Value::Null)
    );
}

#[test]
fn a_job_gets_the_variables_of_spec_jobs() {
    let backup = json!({"to": {"persistentVolumeClaim": {"claimName": "files"}}});
    let proxy =
        json!({"name": "HTTPS_PROXY", "valueFrom": {"secretKeyRef": {"name": "proxy", "key": "url"}}});
    let exempt = json!({"name": "NO_PROXY", "value": ".svc"});
    let job = made(json!({"backup": backup, "jobs": {"env": [proxy, exempt]}}), true);
    let env = job["spec"]["template"]["spec"]["containers"][0]["env"].as_array().unwrap();
    assert_eq!(env[..2], [proxy, exempt]);
}

#[test]
fn spec_jobs_replaces_the_defaults() {
    let backup = json!({"to": {"persistentVolumeClaim": {"claimName": "files"}}});
    let jobs = json!({
        "labels": {"egress": "s3"}, "runAsUser": 1000, "fsGroup": 2000,
        "resources": {"requests": {"cpu": 0.5, "memory": "32Mi"}, "limits": {"cpu": 1, "memory": "300Mi"}},
    });
    let job = made(json!({"backup": backup, "jobs": jobs}), true);
    serde_json::from_value::<Job>(job.clone()).unwrap();
    let template = &job["spec"]["template"];
    assert_eq!(job["metadata"]["labels"]["egress"], "s3");
    assert_eq!(template["metadata"]["labels"]["egress"], "s3");
    assert_eq!(template["spec"]["securityContext"]["fsGroup"], 2000);
    let container = &template["spec"]["containers"][0];
    assert_eq!(container["securityContext"]["runAsUser"], 1000);
    let resources =
        json!({"requests": {"cpu": 0.5, "memory": "32Mi"}, "limits": {"cpu": 1, "memory": "300Mi"}});
    assert_eq!(container["resources"], resources);
}

#[test]
fn a_verification_is_not_retried_and_has_only_the_flags_of_released_images() {
    let job = running(
        Verb::Fetch,
        json!({"backup": {"to": {"persistentVolumeClaim": {"claimName": "files"}}}}),
        true,
    );
    let arguments = strings(&job["spec"]["template"]["spec"]["containers"][0]["args"]);
    assert_eq!(arguments, ["backup", "fetch", "--folder=/var/lib/outrigger/store"]);
    assert_eq!(job["spec"]["backoffLimit"], 0);
}

#[test]
fn a_verification_has_time_to_replay_the_whole_window() {
    let to = json!({"persistentVolumeClaim": {"claimName": "files"}});
    let deadline = |verb, continuous: Value| {
        let job = running(verb, json!({"backup": {"to": to, "continuous": continuous}}), true);
        job["spec"]["activeDeadlineSeconds"].as_u64().unwrap()
    };
    let usual = deadline(Verb::Save, Value::Null);
    assert_eq!(deadline(Verb::Verify, Value::Null), usual);
    assert_eq!(deadline(Verb::Save, json!({})), usual);
    assert_eq!(deadline(Verb::Verify, json!({"windowDays": 2})), usual + 172_800);
}
