//! Follows edits of the manifest and carries out `outrigger-local scale`, while a run is up.

use outrigger_text::error_chain;

use crate::control::Response;
use crate::manifest::{Change, Manifest};
use crate::runner::Runner;
use crate::settled_scale::settle;

impl Runner {
    /// Follows a change of the manifest's file.
    pub(crate) fn look_at_manifest(&mut self, change: Change) {
        self.manifest_gone = change == Change::Gone;
        if change != Change::Edited {
            return;
        }
        let path = self.options.manifest.clone();
        let loaded = Manifest::load(&path, Some(&self.with_status()));
        let settled = loaded
            .map_err(|error| error_chain(&error))
            .and_then(|file| settle(&mut self.record, &path, file).map_err(|error| error_chain(&error)));
        match settled {
            Ok(manifest) => {
                self.manifest_error = None;
                self.adopt(manifest);
            }
            Err(error) => {
                tracing::warn!(error, "the edited manifest is not applied");
                self.manifest_error = Some(error);
            }
        }
    }

    /// Carries out `outrigger-local scale`.
    pub(crate) fn scale(&mut self, replicas: i32) -> Response {
        let manifest = match self.manifest.scaled(replicas) {
            Ok(manifest) => manifest,
            Err(error) => return Response::misasked(error.to_string()),
        };
        let wanted = manifest.wanted.replicas;
        if let Some(followed) = self.record.content().followed.clone() {
            let scaled = (wanted != followed.replicas).then_some(wanted);
            if let Err(error) = self.record.set_followed(&manifest.wanted.name.0, followed, scaled) {
                return Response::refused(error_chain(&error));
            }
        }
        self.adopt(manifest);
        let name = &self.manifest.wanted.name;
        Response::Done { text: format!("raftcluster.outrigger.dev/{name} scaled to {replicas}") }
    }

    fn adopt(&mut self, manifest: Manifest) {
        if manifest.cluster.spec != self.manifest.cluster.spec {
            self.generation = self.generation.saturating_add(1);
            tracing::info!(generation = self.generation, "applying the changed manifest");
        }
        self.manifest = manifest;
        for (ordinal, member) in &self.members {
            member.set_launch(self.ground.launch(&self.manifest, *ordinal));
        }
    }

    fn with_status(&self) -> outrigger_resources::crd::RaftCluster {
        let mut cluster = self.manifest.cluster.clone();
        cluster.status = Some(self.record.content().status.clone());
        cluster
    }
}
