use serde_json::json;

use super::*;

fn redacted(mut object: Value) -> String {
    let mut scrubber = Scrubber::new().unwrap();
    fields(&mut object, Program::of, &mut scrubber);
    strings(&mut object, false, &scrubber);
    object.to_string()
}

#[test]
fn a_pod_loses_what_its_user_wrote_and_keeps_what_the_operator_wrote() {
    let text = redacted(json!({
        "metadata": {
            "annotations": {
                "kubectl.kubernetes.io/last-applied-configuration": "s3cr",
                "outrigger.dev/claim-spec": "{\"a\": \"s3cr\"}",
                "vault.example/template": "s3cr",
                "outrigger.dev/cluster-id": "kept-annotation",
            },
            "managedFields": [{"manager": "s3cr"}],
        },
        "spec": {
            "initContainers": [{
                "name": SIDECAR, "image": "kept-image", "args": ["--kept-flag", "--url=https://a:s3cr@b"],
                "env": [{"name": "OUTRIGGER_DATA_DIR", "value": "kept-value"}, {"name": "OUTRIGGER_USER", "value": "s3cr"}],
            }],
            "containers": [{
                "name": "operator", "image": "app", "command": ["s3cr"], "args": ["s3cr"],
                "env": [{"name": "KEPT_NAME", "value": "s3cr"}, {"name": "A", "valueFrom": {"secretKeyRef": {"name": "kept-reference"}}}],
                "livenessProbe": {"exec": {"command": ["s3cr"]}},
                "readinessProbe": {"httpGet": {"path": "/?token=s3cr", "httpHeaders": [{"name": "X-Id", "value": "s3cr"}]}},
            }],
            "volumes": [{"csi": {"volumeAttributes": {"a": "s3cr"}}}, {"flexVolume": {"options": {"a": "s3cr"}}}],
        },
        "status": {"containerStatuses": [
            {"name": "operator", "image": "app", "lastState": {"terminated": {"message": "s3cr", "reason": "kept-reason"}}},
            {"name": WORKER, "image": "outrigger", "state": {"terminated": {"message": "kept-message"}}},
        ]},
    }));
    assert!(!text.contains("s3cr"), "{text}");
    assert_eq!(text.to_lowercase().matches("kept").count(), 8, "{text}");
}

#[test]
fn a_malformed_template_is_redacted_too() {
    for container in [
        json!({"env": {"PASSWORD": "s3cr"}}),
        json!({"env": ["PASSWORD=s3cr"]}),
        json!({"env": [{"name": "A", "vaule": "s3cr"}, {"B": "s3cr"}]}),
        json!({"command": "run s3cr", "annotations": ["s3cr"]}),
    ] {
        let text = redacted(json!({"spec": {"template": {"spec": {"containers": [container]}}}}));
        assert!(!text.contains("s3cr"), "{text}");
    }
}

#[test]
fn a_message_loses_the_values_that_it_quotes_and_a_name_is_kept() {
    let text = redacted(json!({
        "metadata": {"name": "postgres"},
        "spec": {
            "env": [{"name": "PASSWORD", "value": "postgres"}, {"name": "API_KEY", "value": 12_345_678}],
            "args": ["--pass", "s3cr-1"],
        },
        "status": {"conditions": [{"message": "invalid: postgres, 12345678, s3cr-1"}]},
    }));
    assert!(text.contains("invalid: <redacted>, <redacted>, <redacted>"), "{text}");
    assert!(text.contains(r#""name":"postgres""#), "{text}");
}

#[test]
fn a_user_loses_its_keys() {
    let permissions = json!([{"access": "Read", "prefix": "s3cr"}, {"access": "Write", "key": "s3cr"}]);
    let text = redacted(json!({"spec": {"permissions": permissions}}));
    assert!(!text.contains("s3cr") && text.contains("Write"), "{text}");
}
