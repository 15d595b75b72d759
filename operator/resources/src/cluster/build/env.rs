//! Removes environment variables that a later one of the same name overrides.
//!
//! Helm charts often append the user's variables to their own. `kubectl apply` accepts such duplicates, and server-side apply does not.

use serde_json::Value;

/// Removes the overridden variables from all containers of a pod spec.
pub(super) fn remove_overridden(spec: &mut Value) {
    for list in ["initContainers", "containers"] {
        for container in spec.get_mut(list).and_then(Value::as_array_mut).into_iter().flatten() {
            if let Some(Value::Array(variables)) = container.get_mut("env") {
                let kept =
                    variables.iter().enumerate().filter(|(index, _)| !is_overridden(variables, *index));
                *variables = kept.map(|(_, variable)| variable.clone()).collect();
            }
        }
    }
}

/// Whether a variable is defined again before any value refers to it. If one does, removing it would change that value.
fn is_overridden(variables: &[Value], index: usize) -> bool {
    let mut rest = variables.iter().skip(index);
    let Some(name) = rest.next().and_then(|variable| variable.get("name")?.as_str()) else { return false };
    let reference = format!("$({name})");
    for later in rest {
        if later.get("value").and_then(Value::as_str).is_some_and(|value| value.contains(&reference)) {
            return false;
        }
        if later.get("name").and_then(Value::as_str) == Some(name) {
            return true;
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_last_definition_stays_and_so_does_one_that_is_referred_to() {
        let spec = |variables: &[(&str, &str)]| {
            let env: Vec<Value> =
                variables.iter().map(|(name, value)| json!({"name": name, "value": value})).collect();
            json!({"initContainers": null, "containers": [{"env": env}, {"env": null}]})
        };
        let mut pod = spec(&[("A", "1"), ("B", "1"), ("A", "2"), ("C", "$(A)"), ("B", "$(B):2")]);
        remove_overridden(&mut pod);
        assert_eq!(pod, spec(&[("B", "1"), ("A", "2"), ("C", "$(A)"), ("B", "$(B):2")]));
    }
}
