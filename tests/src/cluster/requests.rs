//! Requests to one member that are retried during restarts and elections.

use std::time::Duration;

use anyhow::{Result, ensure};
use outrigger_proto::v1::StatusResponse;

use super::Cluster;
use crate::etcd_wire::{DeleteRangeRequest, PutRequest};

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

    /// A status whose indexes cover every write that was acknowledged before this call. It appends two entries that change no key.
    ///
    /// A member publishes its indexes once per tick, so those of [`Self::status`] may predate its last response.
    ///
    /// # Errors
    /// When the entries are not acknowledged or published in time.
    pub async fn current_status(&self, place: usize) -> Result<StatusResponse> {
        // The member has applied all earlier writes when it acknowledges this one.
        self.append_entry(place).await?;
        let maybe_stale = self.status(place).await?;
        // Any later status is current. The second entry ensures that there is one.
        self.append_entry(place).await?;
        self.until(place, "a later status", |status| status.applied_index > maybe_stale.applied_index).await
    }

    async fn append_entry(&self, place: usize) -> Result<()> {
        let member = self.member(place)?;
        let request = DeleteRangeRequest { key: "no such key".into(), ..DeleteRangeRequest::default() };
        let delete = async || Ok(member.etcd()?.delete(request.clone(), ATTEMPT).await?);
        self.seen(&format!("a log entry through {}", member.name), delete).await.map(drop)
    }

    /// Writes through a member. A retry may apply the write twice.
    ///
    /// # Errors
    /// When the write is not acknowledged in time.
    pub async fn put(&self, place: usize, key: &str, value: &str) -> Result<()> {
        let member = self.member(place)?;
        let request = PutRequest {
            key: key.to_owned().into(),
            value: value.to_owned().into(),
            ..PutRequest::default()
        };
        let put = async || Ok(member.etcd()?.put(request.clone(), ATTEMPT).await?);
        self.seen(&format!("a put of {key} through {}", member.name), put).await.map(drop)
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
