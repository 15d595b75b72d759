//! Keeps the generated code of the Rust client library current. It is checked in, so that the library builds without `protoc`.

use std::{env, fs};

use anyhow::{Result, ensure};

use crate::repository;

const HEADER: &str =
    "// @generated from consensus.proto and session.proto by `make generate`. Do not edit.\n";

#[test]
fn the_rust_client_has_the_current_protocol() -> Result<()> {
    let path = "sidecar/clients/rust/src/wire.rs.in";
    let expected = format!("{HEADER}{}", outrigger_proto::CLIENT_LIBRARY_CODE);
    if repository::read(path)? != expected {
        ensure!(
            env::var("UPDATE").is_ok_and(|value| value == "1"),
            "{path} is out of date: run `make generate`"
        );
        fs::write(repository::absolute(path), expected)?;
    }
    Ok(())
}
