//! HTTP responses as text that can be compared: the status, some headers, and JSON with sorted keys.

use std::net::SocketAddr;

use anyhow::Result;
use outrigger_tests::compat::protocol;
use outrigger_tests::http1::{Connection, Head};
use serde_json::{Deserializer, Map, Value, json};

/// The headers that clients act on.
const HEADERS: [&str; 3] = ["content-type", "location", "www-authenticate"];

/// Sends `METHOD PATH BODY` on a new connection.
async fn send(address: SocketAddr, header: Option<&str>, request: &str) -> Result<(Connection, String)> {
    let line = request.match_indices(' ').nth(1).map_or(request.len(), |(at, _)| at);
    let (line, body) = request.split_at(line);
    let mut connection = Connection::open(address).await?;
    let Head { status, headers } = connection.send(line, header, body.trim_start()).await?;
    let headers = HEADERS.iter().filter_map(|name| Some(format!("\n{name}: {}", headers.get(*name)?)));
    Ok((connection, format!("{status}{}", headers.collect::<String>())))
}

/// The whole response to a request.
pub(super) async fn call(address: SocketAddr, header: Option<&str>, request: &str) -> Result<String> {
    let (mut connection, head) = send(address, header, request).await?;
    let body = connection.body().await?;
    let Ok(values) = Deserializer::from_slice(&body).into_iter().collect::<Result<Vec<Value>, _>>() else {
        return Ok(format!("{head}\n{:?}", String::from_utf8_lossy(&body)));
    };
    let mut messages: Vec<String> = values.into_iter().map(text).collect();
    // Snapshots differ in their number of messages.
    messages.dedup_by(|next, previous| next == previous && next.contains("\"blob\""));
    Ok(format!("{head}\n{}", messages.join("\n")))
}

/// Reports a streaming response piece by piece. Clients parse each chunk alone, or split at newlines, so both are compared.
pub(super) async fn stream(
    address: SocketAddr,
    header: Option<&str>,
    request: &str,
    report: impl Fn(String),
) -> Result<()> {
    let (mut connection, head) = send(address, header, request).await?;
    report(head);
    while let Some(chunk) = connection.chunk().await? {
        // etcd may send the newline as a chunk of its own.
        if chunk != b"\n" {
            let invalid = |error| format!("a chunk that is not one JSON value: {error}");
            report(serde_json::from_slice(&chunk).map_or_else(invalid, text));
        }
        if chunk.ends_with(b"\n") {
            report("# newline".to_owned());
        }
    }
    Ok(())
}

fn text(mut value: Value) -> String {
    mask(&mut value);
    value.sort_all_objects();
    format!("{value:#}")
}

/// Replaces the values that may differ. Their names and JSON types are still compared.
fn mask(value: &mut Value) {
    if let Value::Array(list) = value {
        list.iter_mut().for_each(mask);
    } else if let Value::Object(object) = value {
        let masked: Vec<String> = object.keys().filter(|name| is_masked(object, name)).cloned().collect();
        for (name, value) in object.iter_mut() {
            if masked.contains(name) { any(value) } else { mask(value) }
        }
    }
}

fn is_masked(object: &Map<String, Value>, name: &str) -> bool {
    match name {
        // These names are compared in other messages.
        "ID" | "name" => object.contains_key("peerURLs"),
        "TTL" => object.contains_key("grantedTTL"),
        "leader" => object.contains_key("raftTerm"),
        // The error text for a request that cannot be parsed is the parser's own.
        "message" => {
            let message = object.get(name).and_then(Value::as_str).unwrap_or_default();
            object.get("code") == Some(&json!(3)) && !message.starts_with("etcdserver: ")
        }
        _ => protocol::is_not_compared(name),
    }
}

fn any(value: &mut Value) {
    match value {
        Value::String(_) => *value = json!("any"),
        Value::Number(_) => *value = json!(1),
        Value::Array(list) => list.iter_mut().for_each(any),
        Value::Null | Value::Bool(_) | Value::Object(_) => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_values_of_masked_fields_may_differ() {
        for (one, other, is_same) in [
            (r#"{"raft_term":"2","revision":"1"}"#, r#"{"revision":"1","raft_term":"3"}"#, true),
            (r#"{"raft_term":"2"}"#, r#"{"raft_term":2}"#, false),
            (r#"{"raft_term":"2"}"#, r#"{"raftTerm":"2"}"#, false),
            (r#"[{"ID":"1","peerURLs":["a"]}]"#, r#"[{"ID":"2","peerURLs":["b"]}]"#, true),
            (r#"{"ID":"1"}"#, r#"{"ID":"2"}"#, false),
            (r#"{"code":3,"message":"unexpected EOF"}"#, r#"{"code":3,"message":"invalid JSON"}"#, true),
            (r#"{"code":3,"message":"etcdserver: a"}"#, r#"{"code":3,"message":"etcdserver: b"}"#, false),
        ] {
            let [one, other] = [one, other].map(|json| text(serde_json::from_str(json).unwrap()));
            assert_eq!(one == other, is_same, "{one} {other}");
        }
    }
}
