use super::*;

fn revision(image: &str) -> Value {
    json!({"spec": {"template": {"$patch": "replace", "metadata": {"labels": {"app": "shop"}}, "spec": {
        "initContainers": [{"name": "migrate", "image": "m"}, {"name": SIDECAR, "image": image, "args": ["run"]}],
        "containers": [{"name": "app", "image": "x"}],
    }}}})
}

fn compare(old: Value, new: Value) -> Result<ImageChange, Recreate> {
    ImageChange::between(old, new)
}

fn change() -> ImageChange {
    ImageChange { from: "old".into(), to: "new".into() }
}

fn at(second: i64) -> Timestamp {
    Timestamp::from_second(second).unwrap()
}

fn pod(image: &str) -> Pod {
    let spec = &revision(image)["spec"]["template"]["spec"];
    serde_json::from_value(json!({"metadata": {"resourceVersion": "7"}, "spec": spec})).unwrap()
}

/// A pod whose container `a` was replaced at second 1,000.
fn patched(container: &str, state: &Value, last: &str) -> Pod {
    serde_json::from_value(json!({
        "metadata": {"annotations": {REPLACED_ANNOTATION: "a", PATCHED_AT_ANNOTATION: at(1_000).to_string()}},
        "status": {"initContainerStatuses": [{
            "name": SIDECAR, "image": "", "imageID": "", "ready": true, "restartCount": 1, "containerID": container,
            "state": state, "lastState": {"terminated": {"exitCode": 0, "containerID": last}},
        }]},
    }))
    .unwrap()
}

#[test]
fn any_change_besides_the_sidecars_image_recreates_the_pod() {
    assert_eq!(compare(revision("old"), revision("new")), Ok(change()));
    for path in [
        "/metadata/labels/app",
        "/spec/initContainers/0/image",
        "/spec/initContainers/1/args/0",
        "/spec/containers/0/image",
    ] {
        let mut new = revision("new");
        *new["spec"]["template"].pointer_mut(path).unwrap() = json!("other");
        assert_eq!(compare(revision("old"), new), Err(Recreate::TemplateChanged), "{path}");
    }
    assert_eq!(compare(json!({}), json!({})), Err(Recreate::TemplateChanged));
}

#[test]
fn a_null_that_another_kubernetes_version_wrote_is_no_change() {
    let mut old = revision("old");
    old["spec"]["template"]["metadata"]["creationTimestamp"] = Value::Null;
    assert_eq!(compare(old, revision("new")), Ok(change()));
}

#[test]
fn an_image_that_admission_rewrites_is_patched_only_if_updates_are_rewritten_too() {
    for (running, admitted, expected) in [
        ("old", "new", Ok(true)),
        ("mirror/old", "mirror/new", Ok(true)),
        ("mirror/old", "new", Err(Recreate::ImageRewritten("mirror/old".into()))),
        ("pinned", "pinned", Ok(false)),
        ("new", "new", Ok(false)),
    ] {
        assert_eq!(change().restarts(&pod(running), &pod(admitted)), expected, "{running} {admitted}");
    }
}

#[test]
fn an_init_container_needs_kubelet_1_32() {
    let mut alone = pod("old");
    let spec = alone.spec.as_mut().unwrap();
    spec.containers = spec.init_containers.take().unwrap();
    for (version, works) in
        [("v1.31.9", false), ("v1.4.0", false), ("", false), ("v1.32.0", true), ("v1.34.1-gke.100", true)]
    {
        assert_eq!(check_kubelet(&pod("old"), version).is_ok(), works, "{version}");
        assert_eq!(check_kubelet(&alone, version), Ok(()), "{version}");
    }
    let patch = PodPatch { revision: "r", image: Some("new"), restarts_at: None }.to_json(&alone);
    assert_eq!(patch["spec"], json!({"containers": [{"name": SIDECAR, "image": "new"}]}));
}

#[test]
fn one_patch_has_the_image_the_revision_and_the_old_container() {
    let mut pod = pod("old");
    pod.status = patched("b", &json!({"running": {}}), "a").status;
    let patch = PodPatch { revision: "r", image: Some("new"), restarts_at: Some(at(0)) };
    let annotations = json!({REPLACED_ANNOTATION: "b", PATCHED_AT_ANNOTATION: "1970-01-01T00:00:00Z"});
    let expected = json!({
        "metadata": {"resourceVersion": "7", "labels": {REVISION_LABEL: "r"}, "annotations": annotations},
        "spec": {"initContainers": [{"name": SIDECAR, "image": "new"}]},
    });
    assert_eq!(patch.to_json(&pod), expected);
    let relabel = PodPatch { image: None, restarts_at: None, ..patch }.to_json(&pod);
    assert_eq!(relabel, json!({"metadata": {"resourceVersion": "7", "labels": {REVISION_LABEL: "r"}}}));
}

#[test]
fn a_restart_lasts_until_another_container_is_reported() {
    let (running, waiting) = (json!({"running": {}}), json!({"waiting": {"reason": "ErrImagePull"}}));
    for (container, state, now, expected) in [
        ("a", &running, 1_299, Some(Restart::Pending)),
        ("a", &running, 1_300, Some(Restart::Overdue)),
        ("a", &waiting, 9_000, Some(Restart::Stopped)),
        ("b", &running, 1_001, None),
        ("b", &waiting, 9_000, None),
    ] {
        assert_eq!(
            Restart::of(&patched(container, state, ""), at(now)),
            expected,
            "{container} {state} {now}"
        );
    }
    assert_eq!(Restart::of(&pod("old"), at(0)), None);
}

#[test]
fn only_the_exit_of_the_replaced_container_is_no_failure() {
    let (running, exited) = (json!({"running": {}}), json!({"terminated": {"exitCode": 1}}));
    for (container, state, last, expected) in [
        ("a", &exited, "", true),
        ("b", &running, "a", true),
        ("b", &exited, "a", false),
        ("c", &running, "b", false),
    ] {
        let pod = patched(container, state, last);
        assert_eq!(was_replaced(&pod, sidecar_status(&pod).unwrap()), expected, "{container} {state}");
    }
}
