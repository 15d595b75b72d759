//! Requests to one member that are retried during restarts and elections.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use outrigger_proto::v1::StatusResponse;

use super::Cluster;
use crate::etcd_wire::PutRequest;

/// The deadline of one attempt.
const ATTEMPT: Duration = Duration::from_secs(10);

impl Cluster {
    /// The status of a member, as soon as it responds.
    ///
    /// # Errors
    /// When it does not respond in time.
    pub async fn status(&self, place: usize) -> Result<StatusResponse> {
        self.until(place, "a status", |_| true).await
    }

    /// Waits until the status of a member satisfies `wanted`, and returns it.
    ///
    /// # Errors
    /// When that is not seen in time.
    pub async fn until(
        &self,
        place: usize,
        what: &str,
        wanted: impl Fn(&StatusResponse) -> bool,
    ) -> Result<StatusResponse> {
        let member = self.member(place)?;
        let probe = async || {
            let status = member.status().await?;
            ensure!(wanted(&status), "its status is {status:?}");
            Ok(status)
        };
        self.seen(&format!("{}: {what}", member.name), probe).await
    }

    /// Writes through a member, and waits until that member's status has the write. A retry may apply the write twice.
    ///
    /// A member publishes its status, and the metrics that come from it, up to a tick after it responds.
    ///
    /// # Errors
    /// When the write is not acknowledged or published in time.
    pub async fn put(&self, place: usize, key: &str, value: &str) -> Result<()> {
        let revision = self.put_without_status(place, key, value).await?;
        self.until(place, &format!("the put of {key} in the status"), |status| status.revision >= revision)
            .await
            .map(drop)
    }

    /// As [`Self::put`], but returns the write's revision as soon as it is acknowledged. This is for bulk writes.
    ///
    /// # Errors
    /// When the write is not acknowledged in time.
    pub async fn put_without_status(&self, place: usize, key: &str, value: &str) -> Result<i64> {
        let member = self.member(place)?;
        let request = PutRequest {
            key: key.to_owned().into(),
            value: value.to_owned().into(),
            ..PutRequest::default()
        };
        let put = async || Ok(member.etcd()?.put(request.clone(), ATTEMPT).await?);
        let response = self.seen(&format!("a put of {key} through {}", member.name), put).await?;
        Ok(response.header.context("the response has no header")?.revision)
    }

    /// Reads linearizably through a member; `None` if the key does not exist.
    ///
    /// # Errors
    /// When there is no response in time, or the value is not UTF-8.
    pub async fn get(&self, place: usize, key: &str) -> Result<Option<String>> {
        let member = self.member(place)?;
        let get = async || Ok(member.etcd()?.get(&key.to_owned().into(), false, ATTEMPT).await?);
        let (found, _) = self.seen(&format!("a get of {key} through {}", member.name), get).await?;
        Ok(found.map(|pair| String::from_utf8(pair.value.to_vec())).transpose()?)
    }
}
