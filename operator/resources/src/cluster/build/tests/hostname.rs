//! The host name of a singleton's pods.

use super::singleton::{cluster, spec};
use super::*;
use crate::cluster::validate::Invalid;
use crate::crd::singleton::{HOSTNAME_ANNOTATION, HOSTNAME_FIELD};

#[test]
fn the_programs_pods_share_a_host_name_unless_their_template_decides_it() {
    let mut spec = spec(json!({"command": ["a"]}));
    spec["arbiter"] = json!({});
    let named = |spec: &Value| {
        rendered(spec.clone(), |blueprint| {
            blueprint.hostname = "queue-0";
            assert!(arbiter_set(*blueprint)["spec"]["template"]["spec"][HOSTNAME_FIELD].is_null());
        })
    };
    let children = named(&spec);
    assert_eq!(
        [
            &pod(&children)["spec"][HOSTNAME_FIELD],
            &pod(&children)["metadata"]["annotations"][HOSTNAME_ANNOTATION]
        ],
        ["queue-0"; 2]
    );
    spec["template"]["spec"]["setHostnameAsFQDN"] = json!(true);
    assert!(pod(&named(&spec))["spec"][HOSTNAME_FIELD].is_null());
    spec["singleton"]["hostname"] = json!("queue-0");
    assert_eq!(validate(&cluster(spec)), Err(vec![Invalid::Hostname]));
}
