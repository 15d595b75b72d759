//! The plan, and the changes to the old objects. The scenarios `singleton-adopt` and `singleton-adopt-kills` take the steps.

use outrigger_resources::crd::load;
use serde_json::json;

use super::*;
use crate::check::input::Object;

const LIVE: &str = r"
apiVersion: apps/v1
kind: Deployment
metadata: {name: wiki, namespace: shop, uid: d, generation: 2}
status: {observedGeneration: 2, updatedReplicas: 1}
spec:
  replicas: 1
  selector: {matchLabels: {app: wiki}}
  template:
    metadata: {labels: {app: wiki}}
    spec:
      volumes: [{name: data, persistentVolumeClaim: {claimName: wiki}}]
      containers:
        - {name: app, image: wiki, command: [/wiki], ports: [{containerPort: 81}], volumeMounts: [{name: data, mountPath: /data, subPath: db}]}
---
{kind: ReplicaSet, metadata: {name: wiki-1, uid: r, ownerReferences: [{uid: d}]}}
---
kind: Pod
metadata: {name: wiki-1-a, labels: {app: wiki, pod-template-hash: '1'}, ownerReferences: [{uid: r}]}
status: {phase: Running, conditions: [{type: Ready, status: 'True'}]}
---
{kind: PersistentVolumeClaim, metadata: {name: wiki}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}
---
{kind: Service, metadata: {name: wiki}, spec: {clusterIP: 10.0.0.1, selector: {app: wiki}, ports: [{port: 80, targetPort: 81}]}}
---
{kind: Service, metadata: {name: admin}, spec: {clusterIP: 10.0.0.2, selector: {app: wiki}, ports: [{port: 81}]}}
";

fn objects(live: &str) -> Vec<Object> {
    load::documents(live).unwrap().into_iter().map(namespace::object).collect()
}

fn plan(live: &str) -> Result<Plan, String> {
    let (all, workload) = (objects(live), Workload::parse("deploy/wiki").unwrap());
    let pod = plan::running_pod(&workload, &all[0].value, &all)?;
    Plan::new(&Choices::default(), &workload, (all[0].value.clone(), pod), all.clone())
}

#[test]
fn every_service_leads_to_one_program_at_a_time_and_gets_its_spec_back() {
    let Plan { cluster, record, .. } = plan(LIVE).unwrap();
    assert_eq!([&record.cluster, &record.claim, &record.sub_path], ["wiki", "wiki", "db"]);
    assert_eq!(
        Vec::from_iter(record.services.iter().map(|it| (it.name(), it.is_main))),
        [("admin", false), ("wiki", true)]
    );
    for switch in &record.services {
        let mut service = switch.old.clone();
        changes::narrow(&mut service, &record.old_label);
        assert_eq!(service["spec"]["selector"], json!({"app": "wiki", "pod-template-hash": "1"}));
        changes::switch(&mut service, switch, &cluster);
        assert_eq!(service["spec"]["selector"], json!({"outrigger.dev/leader-of": "wiki"}));
        assert_eq!(service["spec"]["ports"][0]["targetPort"], "gate");
        assert_eq!(service["metadata"]["ownerReferences"].is_array(), switch.is_main);
        changes::disown(&mut service, switch);
        changes::restore(&mut service, switch);
        assert_eq!(service, switch.old);
    }
}

#[test]
fn a_stopped_workload_starts_as_it_was_and_a_changed_one_is_not_stopped() {
    let old = objects(LIVE).remove(0).value;
    let (record, mut workload) = (Record { digest: changes::digest(&old), ..Record::default() }, old.clone());
    changes::pause(&mut workload, true);
    for _ in 0..2 {
        changes::stop(&mut workload, &record).unwrap();
        assert_eq!(workload["spec"]["template"]["spec"]["schedulingGates"], json!([{"name": changes::GATE}]));
        assert_eq!([&workload["spec"]["replicas"], &workload["spec"]["paused"]], [&json!(0), &Value::Null]);
    }
    changes::start(&mut workload);
    assert_eq!(workload, old);
    workload["spec"]["template"]["spec"]["containers"][0]["image"] = json!("wiki:2");
    assert!(changes::stop(&mut workload, &record).unwrap_err().contains("has been changed"));
}

#[test]
fn what_would_undo_the_adoption_or_lose_something_is_refused() {
    let with = |more: &str| format!("{LIVE}---\n{more}");
    for (live, expected) in [
        (
            LIVE.replace("uid: d, gen", "annotations: {meta.helm.sh/release-name: w}, uid: d, gen"),
            "Helm manages deployment/wiki",
        ),
        (LIVE.replace("replicas: 1", "replicas: 2"), "has 2 replicas"),
        (LIVE.replace("updatedReplicas: 1", "updatedReplicas: 0"), "exactly one ready pod"),
        (LIVE.replace("ReadWriteOnce", "ReadWriteOncePod"), "no second pod can read"),
        (LIVE.replace("persistentVolumeClaim: {claimName: wiki}", "emptyDir: {}"), "has no PVC"),
        (LIVE.replace("subPath: db", "subPathExpr: $(A)"), "subPathExpr"),
        (LIVE.replace("10.0.0.2", "None"), "pass --accept-service admin"),
        (with("{kind: Pod, metadata: {name: worker, labels: {app: wiki}}}"), "also selects the Pod worker"),
        (
            with("{kind: PodDisruptionBudget, metadata: {name: b}, spec: {selector: {}}}"),
            "PodDisruptionBudget b",
        ),
        (
            with("{kind: PersistentVolumeClaim, metadata: {name: p, labels: {outrigger.dev/cluster: wiki}}}"),
            "of a deleted RaftCluster",
        ),
    ] {
        let said = plan(&live).unwrap_err();
        assert!(said.contains(expected), "{expected}: {said}");
    }
    let job = "{kind: Job, metadata: {name: j}, spec: {volumes: [{persistentVolumeClaim: {claimName: wiki}}]}, status: {}}";
    assert!(plan(&with(job)).unwrap_err().contains("the Job j mounts the PVC wiki"));
    plan(&with(&job.replace("status: {}", "status: {completionTime: t}"))).unwrap();
}

#[test]
fn the_runtimes_command_becomes_the_containers_and_only_its_own_words_are_expanded() {
    for (args, words, expected) in [
        (json!(null), vec!["/e", "$(A)"], json!({"name": "app", "command": ["/e", "$$(A)"]})),
        (json!(["$(A)"]), vec!["/e", "$(A)"], json!({"name": "app", "command": ["/e"], "args": ["$(A)"]})),
        (json!(["run", "$(A)"]), vec!["run", "$(A)"], json!({"name": "app", "command": ["run", "$(A)"]})),
    ] {
        let mut container = json!({"name": "app"});
        fields::set(&mut container, "/args", args);
        let mut source = json!({"spec": {"template": {"spec": {"containers": [container]}}}});
        plan::set_command(&mut source, "app", &Vec::from_iter(words.into_iter().map(str::to_owned)));
        assert_eq!(source["spec"]["template"]["spec"]["containers"][0], expected);
    }
    for (said, path) in [
        ("exec /app/my start.sh: argument list too long\n", Some("/app/my start.sh")),
        ("exec container process `./run`: Argument list too long", Some("./run")),
        ("exec: \"run\": executable file not found in $PATH", None),
    ] {
        assert_eq!(entrypoint::executable(said), path);
    }
}
