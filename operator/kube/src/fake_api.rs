//! An API server of a few objects in memory, for tests: reads, creations, merge patches and replacements by version, deletions.
#![allow(clippy::unwrap_used, clippy::panic, clippy::indexing_slicing, reason = "a fixture of tests")]

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::{Arc, Mutex};

use axum::body::{Body, to_bytes};
use axum::http::{Method, Request, Response};
use kube::Client;
use serde_json::{Value, json};

/// The objects by their paths, and what has been asked.
#[derive(Clone, Debug, Default)]
pub struct FakeApi(Arc<Mutex<State>>);

#[derive(Clone, Debug, Default)]
struct State {
    objects: BTreeMap<String, Value>,
    /// Paths that are answered with this code, whatever is there.
    refused: BTreeMap<String, u16>,
    /// Paths at which a server-side apply is rejected as invalid.
    invalid: Vec<String>,
    creates_on_apply: bool,
    version: u64,
    writes: usize,
}

impl FakeApi {
    /// A client of this API server.
    pub fn client(&self) -> Client {
        let api = self.clone();
        let answer = move |request: Request<kube::client::Body>| {
            let api = api.clone();
            async move {
                let (parts, body) = request.into_parts();
                let body = to_bytes(Body::new(body), 1 << 20).await.unwrap();
                let body = serde_json::from_slice(&body).unwrap_or(Value::Null);
                let (code, answer) = api.0.lock().unwrap().answer(&parts.method, parts.uri.path(), body);
                let answer = Response::builder().status(code).body(Body::from(answer.to_string()));
                Ok::<_, Infallible>(answer.unwrap())
            }
        };
        Client::new(tower::service_fn(answer), "default")
    }

    /// Puts an object there, as somebody else would.
    pub fn put(&self, path: &str, object: Value) {
        self.0.lock().unwrap().store(path, object);
    }

    /// Deletes an object.
    pub fn remove(&self, path: &str) {
        self.0.lock().unwrap().objects.remove(path);
    }

    /// Answers this path with an error from now on.
    pub fn refuse(&self, path: &str, code: u16) {
        self.0.lock().unwrap().refused.insert(path.to_owned(), code);
    }

    /// Undoes [`Self::refuse`].
    pub fn allow(&self, path: &str) {
        self.0.lock().unwrap().refused.remove(path);
    }

    /// Rejects every server-side apply of this path from now on, and still accepts merge patches.
    pub fn reject_applies(&self, path: &str) {
        self.0.lock().unwrap().invalid.push(path.to_owned());
    }

    /// Lets a server-side apply create a missing object from now on.
    pub fn create_on_apply(&self) {
        self.0.lock().unwrap().creates_on_apply = true;
    }

    /// Another API server with the same objects.
    pub fn copy(&self) -> Self {
        Self(Arc::new(Mutex::new(self.0.lock().unwrap().clone())))
    }

    /// The object at this path.
    pub fn get(&self, path: &str) -> Option<Value> {
        self.0.lock().unwrap().objects.get(path).cloned()
    }

    /// The objects of a collection.
    pub fn list(&self, path: &str) -> Vec<Value> {
        let (state, prefix) = (self.0.lock().unwrap(), format!("{path}/"));
        let found = state.objects.iter().filter(|(path, _)| path.starts_with(&prefix));
        found.map(|(_, object)| object.clone()).collect()
    }

    /// How many writes were taken from clients.
    pub fn writes(&self) -> usize {
        self.0.lock().unwrap().writes
    }
}

impl State {
    fn store(&mut self, path: &str, mut object: Value) -> Value {
        self.version += 1;
        object["metadata"]["resourceVersion"] = json!(self.version.to_string());
        self.objects.insert(path.to_owned(), object.clone());
        object
    }

    fn answer(&mut self, method: &Method, path: &str, body: Value) -> (u16, Value) {
        if let Some(code) = self.refused.get(path) {
            return error(*code);
        }
        if *method == Method::POST {
            let metadata = &body["metadata"];
            // A generated name is the prefix alone while that is free, so that a test can find the object.
            let mut path = format!(
                "{path}/{}",
                metadata["name"].as_str().or(metadata["generateName"].as_str()).unwrap()
            );
            if self.objects.contains_key(&path) {
                if metadata["name"].is_string() {
                    return error(409);
                }
                path.push_str(&self.version.to_string());
            }
            self.writes += 1;
            return (201, self.store(&path, body));
        }
        if body.get("kind").is_some() && self.invalid.iter().any(|invalid| invalid == path) {
            return error(422);
        }
        // The status is part of the object.
        let path = path.trim_end_matches("/status");
        let created = (self.creates_on_apply && body.get("kind").is_some()).then(|| json!({}));
        let Some(found) = self.objects.get(path).cloned().or(created) else { return error(404) };
        if *method == Method::GET {
            return (200, found);
        }
        let version = &body["metadata"]["resourceVersion"];
        if !version.is_null() && *version != found["metadata"]["resourceVersion"] {
            return error(409);
        }
        self.writes += 1;
        match method.as_str() {
            "PATCH" => (200, self.store(path, merged(found, body))),
            "PUT" => (200, self.store(path, body)),
            "DELETE" => (200, self.objects.remove(path).unwrap()),
            other => panic!("{other} is not known here"),
        }
    }
}

fn error(code: u16) -> (u16, Value) {
    let reason = match code {
        403 => "Forbidden",
        404 => "NotFound",
        409 => "Conflict",
        _ => "InternalError",
    };
    (code, json!({"status": "Failure", "code": code, "message": "as the test asks", "reason": reason}))
}

fn merged(into: Value, patch: Value) -> Value {
    let Value::Object(patch) = patch else { return patch };
    let mut into = if let Value::Object(into) = into { into } else { serde_json::Map::new() };
    for (key, value) in patch {
        let before = into.remove(&key).unwrap_or(Value::Null);
        if !value.is_null() {
            into.insert(key, merged(before, value));
        }
    }
    Value::Object(into)
}
