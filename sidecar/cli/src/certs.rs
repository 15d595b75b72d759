//! `outrigger certs`: lists the directories that `outrigger-tls` creates or keeps.

use std::path::Path;

use serde_json::json;
use time::OffsetDateTime;

use super::error::CliError;
use crate::output::{Format, Output};

pub(super) fn create(dir: &Path, members: &[String], output: &mut Output) -> Result<(), CliError> {
    let mut directories = Vec::new();
    for created in outrigger_tls::create_certs(dir, members, OffsetDateTime::now_utc().unix_timestamp())? {
        let (path, is_new) = created?;
        if output.format() == Format::Table {
            output.line(&format!("{} {}", if is_new { "created" } else { "kept" }, path.display()))?;
        }
        directories.push(json!({"path": path.to_string_lossy(), "created": is_new}));
    }
    if output.format() == Format::Json {
        output.json(&directories)?;
    }
    Ok(())
}
