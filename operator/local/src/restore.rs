//! The snapshot that a new cluster begins with (`--restore-from`): the runner brings it to the founder itself.

use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use futures::Stream;
use outrigger_proto::v1::StageRequest;
use outrigger_resources::admin_client::{AdminClients, AdminError, Callee};
use outrigger_resources::backup::measure;
use outrigger_resources::cluster::facts::{Exclusions, Pod, Restore, Staging};
use outrigger_resources::cluster::ids::{MemberId, Sha256};
use tokio::sync::mpsc;

use crate::errors::LocalError;

/// Bytes in a message; members take at most 1 MiB.
const PART_BYTES: usize = 512 << 10;

/// The file, as it was at the start of the run.
#[derive(Clone, Debug)]
pub(crate) struct Snapshot {
    path: PathBuf,
    sha256: Sha256,
    bytes: u64,
    exclude: Exclusions,
    /// The disk that refused it, and why: nothing is sent twice to be refused twice.
    refused: Option<(MemberId, String)>,
}

impl Snapshot {
    /// Reads the whole file once, for its digest.
    ///
    /// # Errors
    /// The file cannot be read.
    pub(crate) fn open(path: &Path, exclude: Exclusions) -> Result<Self, LocalError> {
        let failed = |source| LocalError::File { what: "read", path: path.to_owned(), source };
        let (bytes, sha256) = measure(path).map_err(failed)?;
        Ok(Self { path: path.to_owned(), sha256, bytes, exclude, refused: None })
    }

    /// What the plan is told.
    pub(crate) fn wanted<'a>(&self, mut pods: impl Iterator<Item = &'a Pod>) -> Restore {
        let mut is_there =
            |member| pods.any(|pod| pod.report().is_some_and(|report| report.member == member));
        let staging = match &self.refused {
            Some((member, problem)) if is_there(*member) => Staging::Failed(problem.clone()),
            Some(_) | None => Staging::Idle,
        };
        Restore {
            source: self.source(),
            sha256: Some(self.sha256),
            revision_bump: 0,
            exclude: self.exclude.clone(),
            staging,
        }
    }

    /// Sends the file to a member's empty disk.
    ///
    /// # Errors
    /// The member refused the file, or did not answer.
    pub(crate) async fn stage(
        &mut self,
        at: &Callee,
        member: MemberId,
        clients: &AdminClients,
    ) -> Result<(), AdminError> {
        match clients.stage(at, self.parts(member)).await {
            Err(AdminError::Refused { text, .. }) => {
                self.refused = Some((member, text));
                Ok(())
            }
            other => other.map(drop),
        }
    }

    fn source(&self) -> String {
        self.path.display().to_string()
    }

    /// The file in messages; if it cannot be read to its end, the member misses the rest and refuses it.
    fn parts(&self, member: MemberId) -> impl Stream<Item = StageRequest> + Send + 'static {
        let first = StageRequest {
            member_id: member.get(),
            total_bytes: self.bytes,
            sha256: self.sha256.0.to_vec().into(),
            source: self.source(),
            ..StageRequest::default()
        };
        let (parts, sent) = mpsc::channel(2);
        let path = self.path.clone();
        tokio::task::spawn_blocking(move || {
            let Ok(mut file) = File::open(path) else { return };
            let mut next = first;
            while let Ok(part) = part_of(&mut file)
                && !part.is_empty()
            {
                next.chunk = part.into();
                if parts.blocking_send(std::mem::take(&mut next)).is_err() {
                    return;
                }
            }
        });
        futures::stream::unfold(sent, async |mut sent| sent.recv().await.map(|part| (part, sent)))
    }
}

fn part_of(file: &mut File) -> io::Result<Vec<u8>> {
    let mut part = Vec::with_capacity(PART_BYTES);
    file.take(PART_BYTES as u64).read_to_end(&mut part)?;
    Ok(part)
}
