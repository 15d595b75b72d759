//! The S3 client against scripted servers on loopback. Every endpoint is explicit.

mod clouds;
mod network;
mod roles;
mod server;
mod uploads;

use std::time::Duration;

use tempfile::NamedTempFile;

use crate::{ConnectRetry, Credentials, Proxies, S3, Store, StoreConfig, StoreError};

fn settings(endpoint: String) -> S3 {
    s3(config(endpoint))
}

fn s3(config: StoreConfig) -> S3 {
    S3 { config, region: "eu-1".to_owned(), is_path_style: true }
}

pub(crate) fn config(endpoint: String) -> StoreConfig {
    StoreConfig {
        endpoint: Some(endpoint),
        bucket: "b".to_owned(),
        authorities: None,
        allow_plaintext: true,
        patience: Duration::from_secs(60),
        connect_retry: ConnectRetry::within(Duration::ZERO),
        proxies: Proxies::default(),
    }
}

fn key() -> Credentials {
    Credentials::Key { id: "id".to_owned(), secret: "secret".to_owned(), token: None }
}

fn file(content: &[u8]) -> NamedTempFile {
    let file = NamedTempFile::new().unwrap();
    std::fs::write(file.path(), content).unwrap();
    file
}

/// Reads an object with a new client.
async fn get(settings: &S3, credentials: Credentials) -> Result<Vec<u8>, StoreError> {
    let mut content = Vec::new();
    let take = |piece: &[u8]| {
        content.extend_from_slice(piece);
        Ok(())
    };
    Store::bucket(settings, credentials)?.read("a.db", take).await?;
    Ok(content)
}
