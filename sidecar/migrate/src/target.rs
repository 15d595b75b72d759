//! The new cluster, through the admin socket of the member that bootstraps it.

use std::sync::mpsc::Receiver;
use std::time::Duration;

use bytes::Bytes;
use outrigger_connect::{ConnectError, Endpoints, address, transmit};
use outrigger_core::membership::metadata::MIGRATING_KEY;
use outrigger_proto::Message as _;
use outrigger_proto::ancestry::cluster_id;
use outrigger_proto::id::draw;
use outrigger_proto::migration::{METADATA_KEY, Record};
use outrigger_proto::mvccpb::KeyValue;
use outrigger_proto::v1::{self, Phase};
use outrigger_settings::PEER_PORT;
use outrigger_text::Progress;
use tokio::time::{Instant, sleep};
use tonic::Code;

use super::download::Download;
use crate::error::MigrateError;

/// For each of staging, loading and replicating the snapshot.
const STEP_TIMEOUT: Duration = Duration::from_secs(1800);
const POLL_INTERVAL: Duration = Duration::from_millis(25);

pub(super) struct Target(pub(super) Endpoints);

impl Target {
    pub(super) async fn status(&self) -> Result<v1::StatusResponse, MigrateError> {
        let admin = self.0.admin().await.map_err(|error| {
            let ConnectError::Unreachable { endpoint, source, .. } = error else { return error };
            ConnectError::Silent {
                endpoint,
                problem: format!(
                    "{}; pass the --data-dir of a running member, as its user",
                    outrigger_text::error_chain(&source)
                ),
            }
        })?;
        Ok(admin.read(admin.client.clone().status(v1::StatusRequest {})).await?.into_inner())
    }

    /// The status of every member, this one first. All of them must be empty.
    pub(super) async fn empty_members(
        &self,
        addresses: &[String],
    ) -> Result<Vec<v1::StatusResponse>, MigrateError> {
        let mut members = vec![self.status().await?];
        let mut is_listed = addresses.is_empty();
        for given in addresses {
            let given = given.trim();
            let has_port = given.contains(':') && !given.ends_with(']');
            let given = if has_port { given.to_owned() } else { format!("{given}:{PEER_PORT}") };
            let admin = self.0.member(&address("--members", &given)?, None).await?;
            let status = admin.read(admin.client.clone().status(v1::StatusRequest {})).await?.into_inner();
            match members.iter().position(|known| known.member_id == status.member_id) {
                None => members.push(status),
                Some(0) if !is_listed => is_listed = true,
                Some(_) => {
                    return Err(MigrateError::ListedTwice(status.name));
                }
            }
        }
        if !is_listed {
            return Err(MigrateError::OwnMemberUnlisted);
        }
        for member in &members {
            if member.phase() != Phase::Empty {
                return Err(not_empty(member));
            }
            if member.limits.is_none() {
                return Err(MigrateError::OldMember {
                    name: member.name.clone(),
                    version: member.version.clone(),
                });
            }
        }
        let mut sizes = members.iter().filter_map(|member| Some((&member.name, member.limits?.cluster_size)));
        if let Some((name, size)) =
            sizes.find(|(_, size)| !addresses.is_empty() && *size as usize != members.len())
        {
            return Err(MigrateError::WrongSize { listed: members.len(), name: name.clone(), size });
        }
        Ok(members)
    }

    pub(super) async fn stage(
        &self,
        download: &Download,
        first: v1::StageRequest,
        approval: Receiver<()>,
    ) -> Result<v1::Staged, MigrateError> {
        let first = v1::StageRequest {
            member_id: self.status().await?.member_id,
            total_bytes: download.bytes,
            sha256: download.sha256.as_ref().to_vec().into(),
            ..first
        };
        let path = download.path();
        Ok(transmit(
            self.0.with_timeout(STEP_TIMEOUT).admin().await?,
            first,
            (download.reader(approval)?, &path),
        )
        .await?)
    }

    /// Does what the operator would, for a standalone cluster.
    pub(super) async fn bootstrap(
        &self,
        members: &[v1::StatusResponse],
        staged: v1::Staged,
    ) -> Result<(), MigrateError> {
        let _progress = Progress::always("Loading the snapshot");
        let seed = |member: &v1::StatusResponse| v1::Member {
            id: member.member_id,
            name: member.name.clone(),
            address: member.address.clone(),
            voter: true,
            ..<_>::default()
        };
        let founding = v1::FoundRequest {
            cluster_id: draw(),
            member_id: self.status().await?.member_id,
            roster: members
                .iter()
                .map(|member| v1::RosterEntry { name: member.name.clone(), learner: false })
                .collect(),
            seeds: members.iter().map(seed).collect(),
        };
        let request =
            v1::RestoreRequest { founding: Some(founding), sha256: staged.sha256, ..<_>::default() };
        let mut admin = self.0.with_timeout(STEP_TIMEOUT).admin().await?;
        let response = admin.within.answer(admin.client.restore(request)).await;
        response.map(drop).map_err(|status| admin.refused(&status).into())
    }

    /// Waits until the cluster serves, and returns what it was migrated from. `forms`: no operator completes the bootstrap.
    pub(super) async fn serving(&self, forms: bool) -> Result<Record, MigrateError> {
        let (_progress, started) =
            (Progress::always("Waiting for the members to load the data"), Instant::now());
        loop {
            let status = self.status().await?;
            if status.formed {
                return self.record(&status).await;
            }
            let is_dropped = status.cluster_id == 0 && status.staged.is_none();
            if is_dropped || status.phase() == Phase::Faulted || started.elapsed() > STEP_TIMEOUT {
                let v1::StatusResponse { name, waiting_for, fault, .. } = status;
                return Err(MigrateError::NotBootstrapped { name, fault, waiting_for });
            }
            let has_all = status.conf_state.as_ref().is_some_and(|state| {
                state.voters.len() == status.roster.len() && state.voters_outgoing.is_empty()
            });
            if forms && has_all && status.leader_id != 0 {
                // Another tool's bootstrap is left alone.
                self.record(&status).await?;
                let admin = self.0.admin().await?;
                // A refusal means that the leader is not ready yet.
                drop(
                    admin
                        .read(admin.client.clone().form(v1::FormRequest { cluster_id: status.cluster_id }))
                        .await,
                );
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    pub(super) async fn record(&self, status: &v1::StatusResponse) -> Result<Record, MigrateError> {
        let record =
            self.get(METADATA_KEY).await?.and_then(|json| serde_json::from_slice::<Record>(&json).ok());
        record
            .filter(|record| record.cluster == cluster_id(status.cluster_id))
            .ok_or_else(|| not_empty(status))
    }

    pub(super) async fn store(&self, record: &Record) -> Result<(), MigrateError> {
        self.set(METADATA_KEY, Some(serde_json::json!(record).to_string().into())).await
    }

    /// Whether the cluster still waits for the end of its migration.
    pub(super) async fn is_migrating(&self) -> Result<bool, MigrateError> {
        Ok(self.get(MIGRATING_KEY).await?.is_some())
    }

    /// Ends the migration. Every lease starts to count down from its full TTL.
    pub(super) async fn release_leases(&self) -> Result<(), MigrateError> {
        if self.is_migrating().await? { self.set(MIGRATING_KEY, None).await } else { Ok(()) }
    }

    pub(super) async fn amend(
        &self,
        revision: i64,
        pairs: impl Iterator<Item = &KeyValue>,
    ) -> Result<(), MigrateError> {
        let request =
            v1::AmendRequest { revision, pairs: pairs.map(|pair| pair.encode_to_vec().into()).collect() };
        let mut admin = self.0.admin().await?;
        let response = admin.within.answer(admin.client.amend(request)).await;
        response.map(drop).map_err(|status| admin.refused(&status).into())
    }

    async fn get(&self, key: &str) -> Result<Option<Bytes>, MigrateError> {
        let admin = self.0.admin().await?;
        match admin
            .read(admin.client.clone().get_metadata(v1::GetMetadataRequest { key: key.to_owned() }))
            .await
        {
            Err(ConnectError::Refused { code: Code::NotFound, .. }) => Ok(None),
            response => Ok(Some(response?.into_inner().value)),
        }
    }

    async fn set(&self, key: &str, value: Option<Bytes>) -> Result<(), MigrateError> {
        let request = v1::SetMetadataRequest { key: key.to_owned(), value };
        let mut admin = self.0.admin().await?;
        let response = admin.within.answer(admin.client.set_metadata(request)).await;
        response.map(drop).map_err(|status| admin.refused(&status).into())
    }
}

fn not_empty(member: &v1::StatusResponse) -> MigrateError {
    MigrateError::NotEmpty(member.name.clone())
}
