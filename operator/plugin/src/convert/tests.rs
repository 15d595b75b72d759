//! Manifests in, a RaftCluster and notes out.

mod clients;
mod identity;
mod mesh;
mod release;
mod volumes;

use clap::Parser;
use outrigger_resources::crd::load;

use super::*;

const APP: &str = r#"
apiVersion: v1
kind: Service
metadata: {name: notes, uid: s, annotations: {meta.helm.sh/release-name: notes, team: a}}
spec:
  selector: {app: notes}
  clusterIP: 10.0.0.7
  sessionAffinity: ClientIP
  ports: [{name: http, port: 80, targetPort: web, nodePort: null}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: notes, namespace: shop, uid: u, labels: {app: notes, helm.sh/chart: notes-1}}
spec:
  selector: {matchLabels: {app: notes}}
  strategy: {type: Recreate}
  minReadySeconds: 5
  template:
    metadata: {creationTimestamp: null, labels: {app: notes}, annotations: }
    spec:
      automountServiceAccountToken: no
      containers:
        - name: app
          image: notes:1
          args: [serve]
          env: [{name: A, value: "yes"}, {name: B, value: "0644"}]
          ports: [{name: web, containerPort: 8090}]
          resources: {limits: {cpu: 1}}
          volumeMounts: [{name: data, mountPath: /data, subPath: db}]
        - {name: logs, image: logs:1}
      volumes:
        - {name: data, persistentVolumeClaim: {claimName: notes}}
        - {name: keys, secret: {secretName: keys, defaultMode: 0440}}
status: {replicas: 1}
---
{apiVersion: policy/v1, kind: PodDisruptionBudget, metadata: {name: own}, spec: {selector: {matchLabels: {app: notes}}}}
---
{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: own}, spec: {podSelector: {}, egress: [{}]}}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: notes}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
{apiVersion: v1, kind: Service, metadata: {name: other}, spec: {selector: {app: other}, ports: [{port: 1}]}}
"#;

const SET: &str = r#"
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  replicas: 2
  serviceName: db-pods
  updateStrategy: {type: OnDelete}
  persistentVolumeClaimRetentionPolicy: {whenScaled: Delete}
  template: {spec: {containers: [{name: db, image: db, command: [db], ports: [{containerPort: 1}], volumeMounts: [{name: data, mountPath: /d}]}]}}
  volumeClaimTemplates:
    - {apiVersion: v1, metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}, status: {phase: Pending}}
"#;

/// It converts without a flag, also as a release.
const WIKI: &str = r"
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: wiki}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
apiVersion: v1
kind: Service
metadata: {name: wiki}
spec: {selector: {app: wiki}, ports: [{name: http, port: 80, targetPort: web}]}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: wiki}
spec:
  template:
    metadata: {labels: {app: wiki}}
    spec:
      volumes: [{name: data, persistentVolumeClaim: {claimName: wiki}}]
      containers:
        - name: app
          image: wiki:1
          command: [/wiki]
          ports: [{name: web, containerPort: 8080}]
          volumeMounts: [{name: data, mountPath: /data}]
";

const CLAIM: &str = "persistentVolumeClaim: {claimName: notes}";
const AUTOSCALER: &str = "---
{apiVersion: autoscaling/v2, kind: HorizontalPodAutoscaler, metadata: {name: a}, spec: {scaleTargetRef: {name: notes}, maxReplicas: 3}}";

#[derive(Parser)]
struct Line {
    #[command(flatten)]
    how: Convert,
    #[arg(short)]
    namespace: Option<String>,
}

#[derive(Debug)]
struct Outcome {
    output: String,
    objects: Vec<Value>,
    cluster: Value,
    notes: Vec<String>,
    problems: Vec<String>,
}

fn run(manifests: &str, flags: &str) -> Result<Outcome, String> {
    run_with(manifests, flags, "{}")
}

fn run_with(manifests: &str, flags: &str, patch: &str) -> Result<Outcome, String> {
    let words = ["convert", "-f", "-"].into_iter().chain(flags.split_whitespace());
    let Line { how, namespace } = Line::try_parse_from(words).map_err(|error| error.to_string())?;
    let namespace = namespace.as_deref();
    let manifests = vec![Manifest::parse("in", manifests.to_owned(), namespace).unwrap()];
    let input = Input { manifests, patch: serde_yaml::from_str(patch).unwrap(), namespace };
    let Converted { output, notes, problems } = convert_input(&how, &input)?;
    let objects = load::documents(&output).unwrap();
    let cluster = objects.iter().find(|object| object["kind"] == KIND).unwrap().clone();
    Ok(Outcome { output, objects, cluster, notes, problems })
}

/// The spec of a conversion that has no problem.
#[track_caller]
fn spec_of(manifests: &str, flags: &str) -> Value {
    let Outcome { mut cluster, problems, .. } = run(manifests, flags).unwrap();
    assert_eq!(problems, [""; 0]);
    cluster["spec"].take()
}

#[track_caller]
fn is_refused(manifests: &str, flags: &str, expected: &str) {
    let reasons = run(manifests, flags).map_or_else(|error| error, |outcome| outcome.problems.concat());
    assert!(reasons.contains(expected), "{expected}: {reasons}");
}

/// [`WIKI`] with more fields of the pod, each on its own line.
fn wiki_with(fields: &str) -> String {
    fields.lines().fold(WIKI.to_owned(), |all, line| all + "      " + line + "\n")
}

#[track_caller]
fn has_notes(converted: &Outcome, expected: &[&str]) {
    assert_eq!(converted.problems, [""; 0]);
    assert_eq!(converted.notes.len(), expected.len(), "{:#?}", converted.notes);
    for (note, part) in converted.notes.iter().zip(expected) {
        assert!(note.contains(part), "{note}");
    }
}

#[test]
fn a_deployment_becomes_a_singleton_with_its_files_and_its_service() {
    let converted = run(APP, "-n shop -- /notes").unwrap();
    let notes = [
        "then delete the Deployment notes and the Service notes",
        "container logs",
        "subPath db",
        "no longer uses the PVC notes",
        "sized for at least 1Gi",
        "spec.sessionAffinity",
        "its own pod's IP",
        "PodDisruptionBudget own",
    ];
    has_notes(&converted, &notes);
    let Outcome { cluster, .. } = converted;
    assert_eq!(
        cluster["metadata"],
        json!({"name": "notes", "namespace": "shop", "labels": {"app": "notes"}})
    );
    let spec = &cluster["spec"];
    assert_eq!(
        spec["singleton"],
        json!({"container": "app", "files": {"volume": "data", "waitForImport": true}})
    );
    let ports = json!([{"name": "http", "port": 80, "targetPort": "web"}]);
    assert_eq!(
        spec["leaderService"],
        json!({"name": "notes", "metadata": {"annotations": {"team": "a"}}, "ports": ports})
    );
    assert_eq!(
        [&spec["replicas"], &spec["arbiter"], &spec["minReadySeconds"]],
        [&json!(2), &json!({}), &json!(5)]
    );
    let pod = &spec["template"]["spec"];
    assert_eq!(
        pod["volumes"],
        json!([{"name": "keys", "secret": {"secretName": "keys", "defaultMode": 0o440}}, {"name": "data", "emptyDir": {}}])
    );
    assert_eq!(pod["automountServiceAccountToken"], json!(false));
    let app = &pod["containers"][0];
    assert_eq!([&app["command"], &app["args"]], [&json!(["/notes"]), &json!(["serve"])]);
    assert_eq!(app["env"], json!([{"name": "A", "value": "yes"}, {"name": "B", "value": "0644"}]));
}

#[test]
fn udp_ports_and_the_clients_addresses_are_kept() {
    let app = APP
        .replace("sessionAffinity: ClientIP", "type: LoadBalancer\n  externalTrafficPolicy: Local")
        .replace("nodePort: null}", "nodePort: null}, {name: dns, port: 53, protocol: UDP}");
    let Outcome { cluster, notes, problems, .. } = run(&app, "-- a").unwrap();
    assert_eq!(problems, [""; 0]);
    assert_eq!(cluster["spec"]["leaderService"]["externalTrafficPolicy"], "Local");
    let notes = notes.concat();
    assert_eq!(cluster["spec"]["leaderService"]["ports"][1]["protocol"], "UDP");
    assert!(!notes.contains("externalTrafficPolicy"), "{notes}");
}

#[test]
fn a_worker_needs_no_port_and_gets_no_advice_about_clients() {
    let worker = SET.replace("ports: [{containerPort: 1}], ", "").replace("Delete}", "Retain}");
    let converted = run(&worker, "--singleton").unwrap();
    has_notes(
        &converted,
        &[
            "delete the StatefulSet db",
            "db-ha",
            "waits for its files",
            "PVC data-db-0",
            "sized for at least 1Gi",
        ],
    );
}

#[test]
fn a_stateful_set_keeps_its_name_and_pvcs_unless_it_becomes_a_singleton() {
    let converted = run(SET, "").unwrap();
    has_notes(&converted, &["persistentVolumeClaimRetentionPolicy"]);
    let spec = &converted.cluster["spec"];
    assert_eq!(converted.cluster["metadata"]["name"], "db");
    assert_eq!(
        [&spec["serviceName"], &spec["arbiter"], &spec["updateStrategy"]],
        [&json!("db-pods"), &json!({}), &json!({"type": "OnDelete"})]
    );
    assert!(spec["singleton"].is_null() && spec["volumeClaimTemplates"][0]["status"].is_null());

    let converted = run(SET, "--singleton --start-empty --no-service").unwrap();
    has_notes(
        &converted,
        &[
            "delete the StatefulSet db",
            "db-ha, because the StatefulSet db has",
            "PVC data-db-0: it starts without those files",
            "sized for at least 1Gi",
            "no Service",
            "persistentVolumeClaimRetentionPolicy",
        ],
    );
    let spec = &converted.cluster["spec"];
    assert!(
        spec["singleton"]["files"] == json!({"volume": "data"})
            && spec["volumeClaimTemplates"].is_null()
            && spec["serviceName"].is_null()
    );
}

#[test]
fn the_program_waits_for_the_files_of_every_kind_of_volume_that_outlasts_a_pod() {
    for (volume, flags, awaits_import) in [
        ("nfs: {server: a, path: /b}", "-- a", true),
        ("csi: {driver: file.csi.azure.com}", "-- a", true),
        ("hostPath: {path: /srv}", "--files data -- a", true),
        ("emptyDir: {}", "--container app --files data -- a", false),
    ] {
        let converted = run(&APP.replace(CLAIM, volume), flags).unwrap();
        let files = &converted.cluster["spec"]["singleton"]["files"];
        assert_eq!(files["volume"], "data", "{volume}");
        assert_eq!(files["waitForImport"] == true, awaits_import, "{volume}");
    }
    let converted = run(&APP.replace(CLAIM, "hostPath: {path: /srv}"), "--no-files -- a").unwrap();
    assert!(
        converted.notes.concat().contains("its own node's files in the volume data"),
        "{:?}",
        converted.notes
    );
    assert_eq!(converted.problems, [""; 0]);
    assert_eq!(converted.cluster["spec"]["singleton"]["perPodVolumes"], json!(["data"]));
}

#[test]
fn what_a_live_object_has_gathered_does_not_reach_the_new_cluster() {
    let live = APP
        .replace(
            "helm.sh/chart: notes-1",
            "kustomize.toolkit.fluxcd.io/namespace: flux, argocd.argoproj.io/instance: a",
        )
        .replace("minReadySeconds: 5", "paused: true")
        .replace("automountServiceAccountToken: no", "nodeName: worker-7")
        .replace("port: 80, targetPort: web", "port: 8090, targetPort: 0")
        .replace("team: a", "service.beta.kubernetes.io/load-balancer-source-ranges: 10.0.0.0/8")
        .replace(
            "sessionAffinity: ClientIP",
            "loadBalancerSourceRanges: [10.0.0.0/8]\n  ipFamilyPolicy: RequireDualStack",
        );
    let Outcome { cluster, notes, problems, .. } = run(&live, "--accept-service notes -- a").unwrap();
    assert_eq!(problems, [""; 0]);
    assert_eq!(cluster["metadata"]["labels"], json!({"app": "notes"}));
    assert_eq!(cluster["spec"]["leaderService"]["ports"], json!([{"name": "http", "port": 8090}]));
    assert!(cluster["spec"]["paused"].is_null());
    for expected in ["spec.paused is dropped", "all pods on the node worker-7", "spec.ipFamilyPolicy"] {
        assert!(notes.concat().contains(expected), "{expected}: {notes:#?}");
    }
}

#[test]
fn what_would_be_a_guess_needs_a_flag() {
    let two_volumes = APP
        .replace("subPath: db}]", "subPath: db}, {name: keys, mountPath: /k}]")
        .replace("secret: {", "nfs: {")
        .replace("ReadWriteOnce", "ReadWriteMany");
    for (manifests, flags, expected) in [
        (APP.to_owned(), "", "add its image's ENTRYPOINT after --"),
        (format!("{APP}---{SET}"), "", "deployment/notes, statefulset/db: name exactly one"),
        (APP.to_owned(), "-n other -- a", "namespace shop, but --namespace is other"),
        (APP.to_owned(), "--workload typo", "name exactly one"),
        (APP.replace("minReadySeconds", "replicas"), "", "has 5 replicas: pass --singleton"),
        (APP.replace(CLAIM, "emptyDir: {}"), "-- a", "app, logs: name the one"),
        (format!("{APP}{AUTOSCALER}"), "-- a", "has a HorizontalPodAutoscaler: pass --singleton"),
        (APP.replace(CLAIM, "hostPath: {path: /srv}"), "-- a", "pass --files data if it holds"),
        (APP.to_owned(), "-- [/notes] [serve]", "leave out the brackets"),
        (two_volumes, "-- a", "data, keys, none of which is a PVC for one node"),
        (APP.to_owned(), "--files keys -- a", "no writable mount"),
        (SET.to_owned(), "--singleton -- a", "has a command already"),
        (SET.to_owned(), "--files data", "only for a singleton"),
        (SET.replace("replicas: 2", "replicas: 3\n  ordinals: {start: 1}"), "", "spec.ordinals.start"),
        (APP.replace("Deployment", "DaemonSet"), "", "no Deployment or StatefulSet"),
    ] {
        let error = run(&manifests, flags).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
    for (manifests, flags, expected) in [
        (APP.replace("8090", "2380"), "-- a", "ports[0].containerPort"),
        (
            APP.replace("sessionAffinity: ClientIP", "loadBalancerSourceRanges: [10.0.0.0/8]"),
            "-- a",
            "anybody could reach",
        ),
        (APP.replace("sessionAffinity: ClientIP", "loadBalancerClass: internal"), "-- a", "may be public"),
        (APP.to_owned(), "--no-files -- a", "two nodes cannot mount the PVC notes"),
        (APP.to_owned(), "-- /init", "s6-overlay"),
    ] {
        let problems = run(&manifests, flags).unwrap().problems;
        assert!(problems.concat().contains(expected), "{problems:?}");
    }
}

#[test]
fn the_kubelet_expands_nothing_in_an_entrypoint() {
    let app = APP.replace("args: [serve]", "args: [$(A)]");
    let container = &spec_of(&app, "-- sh -c echo$$;$(A)")["template"]["spec"]["containers"][0];
    assert_eq!(container["command"], json!(["sh", "-c", "echo$$$$;$$(A)"]));
    assert_eq!(container["args"], json!(["$(A)"]));
    let own = spec_of(&WIKI.replace("[/wiki]", "[$(A)]"), "");
    assert_eq!(own["template"]["spec"]["containers"][0]["command"], json!(["$(A)"]));
}

#[test]
fn the_arbiter_may_run_only_where_the_pods_may() {
    let confinement = "nodeSelector: {pool: restricted}
tolerations: [{key: pool, operator: Exists}]
runtimeClassName: kata
affinity:
  nodeAffinity: {requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: [{matchExpressions: [{key: eu, operator: Exists}]}]}}
  podAntiAffinity: {requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: rack, labelSelector: {matchLabels: {app: untrusted}}}]}";
    let expected: Value = serde_yaml::from_str(confinement).unwrap();
    assert_eq!(spec_of(&wiki_with(confinement), "")["arbiter"], json!({"template": {"spec": expected}}));
    let free = "schedulerName: default-scheduler
affinity:
  podAntiAffinity:
    preferredDuringSchedulingIgnoredDuringExecution: [{weight: 1, podAffinityTerm: {topologyKey: rack}}]
    requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: rack, labelSelector: {matchLabels: {app: wiki}}}]";
    assert_eq!(spec_of(&wiki_with(free), "")["arbiter"], json!({}));
}

#[test]
fn a_spec_file_is_merged_before_the_result_is_checked() {
    let sandboxed = wiki_with("runtimeClassName: gvisor");
    is_refused(&sandboxed, "", "gateOnly: true");
    let outcome =
        run_with(&sandboxed, "", "{singleton: {files: {gateOnly: true, waitForImport: null}}}").unwrap();
    assert_eq!(outcome.problems, [""; 0]);
    assert_eq!(outcome.cluster["spec"]["singleton"]["files"], json!({"volume": "data", "gateOnly": true}));
    let problems = run_with(WIKI, "", "{bakup: {}}").unwrap().problems;
    assert!(problems.concat().contains("spec.bakup: unknown field"), "{problems:?}");
}

#[test]
fn the_output_means_the_same_in_both_versions_of_yaml() {
    let texts = [
        "yes",
        "No",
        "on",
        "null",
        "~",
        "0644",
        "1e3",
        "1:30",
        "",
        "a: b",
        "- a",
        "#a",
        "a\nb\u{85}\u{2028}",
        "ü",
        "*a",
    ];
    let value = json!({"list": [texts, [], {}, {"a": [1, {"b": true}], "y": "plain/word-1.2"}]});
    let written = yaml::write(&value);
    assert_eq!(load::documents(&written).unwrap(), [value]);
    assert_eq!(written.matches('"').count(), 2 * (texts.len() + 1), "{written}");
}
