//! What is recorded beside a release's backup store.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::contents::Contents;

/// What the store must restore, and what the release printed about it.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct StoreContents {
    /// What the running cluster served at each point, by the flags of `backup fetch` that select the point.
    pub points: BTreeMap<String, Contents>,
    /// The output of the release's commands, by their arguments. Each is a sequence of JSON documents.
    pub outputs: BTreeMap<String, String>,
}
