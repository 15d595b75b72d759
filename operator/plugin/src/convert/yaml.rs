//! Reads and writes YAML so that it means the same to kubectl.
//!
//! kubectl reads YAML 1.1, in which `yes` is a boolean and `0644` an octal number. serde_yaml reads both as strings, and writes such
//! strings without quotes.

use k8s_openapi::api::core::v1::PodTemplateSpec;
use serde_json::{Map, Value, json};
use serde_path_to_error::Segment;

/// Helm prints `annotations:` without a value, and kubectl `creationTimestamp: null`.
pub(super) fn drop_nulls(value: &mut Value) {
    if let Value::Object(fields) = value {
        fields.retain(|_, inner| !inner.is_null());
        fields.values_mut().for_each(drop_nulls);
    }
    value.as_array_mut().into_iter().flatten().for_each(drop_nulls);
}

/// Applies a JSON merge patch (RFC 7386): mappings are merged, a null removes a field, and any other value replaces it.
pub(super) fn merge(target: &mut Map<String, Value>, patch: &Map<String, Value>) {
    for (field, value) in patch {
        if let Value::Object(inner) = value {
            let mut merged = target.get(field).and_then(Value::as_object).cloned().unwrap_or_default();
            merge(&mut merged, inner);
            target.insert(field.clone(), Value::Object(merged));
        } else if value.is_null() {
            target.remove(field);
        } else {
            target.insert(field.clone(), value.clone());
        }
    }
}

/// Turns such strings into booleans and numbers where a pod template has those.
pub(super) fn typed_template(template: &Value) -> Value {
    let mut template = template.clone();
    while let Err(error) = serde_path_to_error::deserialize::<_, PodTemplateSpec>(&template) {
        let found = error.path().iter().try_fold(&mut template, |value, segment| match segment {
            Segment::Seq { index } => value.get_mut(index),
            Segment::Map { key } => value.get_mut(key),
            Segment::Enum { .. } | Segment::Unknown => None,
        });
        // Any other error is reported when the result is checked.
        let Some((typed, found)) = found.and_then(|found| Some((unquoted(found.as_str()?)?, found))) else {
            break;
        };
        *found = typed;
    }
    template
}

/// What kubectl makes of a text without quotes, if it is a boolean or an octal number.
pub(super) fn unquoted(text: &str) -> Option<Value> {
    match text.to_lowercase().as_str() {
        "y" | "yes" | "on" | "true" => Some(json!(true)),
        "n" | "no" | "off" | "false" => Some(json!(false)),
        other => i64::from_str_radix(other.strip_prefix('0')?, 8).ok().map(|number| json!(number)),
    }
}

/// A document in block style.
pub(crate) fn write(value: &Value) -> String {
    lines(value).into_iter().map(|line| line + "\n").collect()
}

fn lines(value: &Value) -> Vec<String> {
    let is_block = |value: &Value| {
        value.as_object().is_some_and(|it| !it.is_empty())
            || value.as_array().is_some_and(|it| !it.is_empty())
    };
    let field = |(key, inner): (&String, &Value)| {
        if is_block(inner) {
            [format!("{}:", string(key))]
                .into_iter()
                .chain(lines(inner).into_iter().map(|line| format!("  {line}")))
                .collect()
        } else {
            vec![format!("{}: {}", string(key), lines(inner).concat())]
        }
    };
    let item = |inner: &Value| {
        lines(inner)
            .into_iter()
            .enumerate()
            .map(|(index, line)| format!("{} {line}", if index == 0 { '-' } else { ' ' }))
    };
    match value {
        Value::Object(fields) if is_block(value) => fields.iter().flat_map(field).collect(),
        Value::Array(items) if is_block(value) => items.iter().flat_map(item).collect(),
        Value::String(text) => vec![string(text)],
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::Array(_) | Value::Object(_) => {
            vec![value.to_string()]
        }
    }
}

/// Anything but a plain word is quoted. YAML's escapes include those of JSON, but it takes more characters for line breaks.
fn string(text: &str) -> String {
    let is_word = text.starts_with(|first: char| first.is_ascii_alphabetic() || first == '/')
        && text.chars().all(|letter| letter.is_ascii_alphanumeric() || "-_./".contains(letter));
    if is_word && unquoted(text).is_none() && !text.eq_ignore_ascii_case("null") {
        return text.to_owned();
    }
    let is_special =
        |letter: char| letter.is_control() || matches!(letter, '\u{2028}' | '\u{2029}' | '\u{feff}');
    let escape = |letter: char| {
        if is_special(letter) { format!("\\u{:04x}", u32::from(letter)) } else { letter.to_string() }
    };
    json!(text).to_string().chars().map(escape).collect()
}
