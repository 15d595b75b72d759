//! Writes the fields of an object that is kept as JSON.

use serde_json::{Value, json};

use crate::convert::text;

/// Sets the field at a JSON pointer whose parent exists. A null removes it.
pub(super) fn set(object: &mut Value, pointer: &str, value: Value) {
    let (parent, field) = pointer.rsplit_once('/').unwrap_or_default();
    let (Some(Value::Object(fields)), field) = (object.pointer_mut(parent), field.replace("~1", "/")) else {
        return;
    };
    if value.is_null() {
        fields.remove(&field)
    } else {
        fields.insert(field, value)
    };
}

/// The JSON pointer to an annotation.
pub(super) fn annotation(key: &str) -> String {
    format!("/metadata/annotations/{}", key.replace('/', "~1"))
}

/// A reference to an owner.
pub(super) fn owner(object: &Value, is_controller: bool) -> Value {
    let [version, kind, name, uid] =
        ["/apiVersion", "/kind", "/metadata/name", "/metadata/uid"].map(|it| text(object, it));
    json!({"apiVersion": version, "kind": kind, "name": name, "uid": uid, "controller": is_controller})
}
