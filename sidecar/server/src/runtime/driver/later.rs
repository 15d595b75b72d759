//! Work that answers the driver later, from other threads and timers.

use std::sync::Arc;

use outrigger_core::effects::{CampaignDelay, Fetch};
use outrigger_core::event::Event;
use outrigger_shell::node_loop::campaign_wait;

use super::Driver;

impl Driver {
    /// Reads old entries on another thread.
    ///
    /// A frame that is valid but does not decode ends the process.
    pub(super) fn fetch(&self, fetch: Fetch) {
        let (reader, answers) = (Arc::clone(&self.old_entries), self.answers.clone());
        tokio::task::spawn_blocking(move || match reader.read(fetch.range.clone(), fetch.max_bytes) {
            // The driver may have ended; then nobody waits for the entries. An empty answer means that they were
            // released meanwhile or are damaged: a snapshot is sent instead.
            Ok(entries) => drop(answers.send(Event::Fetched { fetch: fetch.id, entries })),
            Err(error) => crate::process::fatal::exit(
                &format!("log entries {}..{} cannot be read", fetch.range.start, fetch.range.end),
                error.as_ref(),
            ),
        });
    }

    pub(super) fn campaign_after(&self, delay: CampaignDelay) {
        let (wait, term) = (campaign_wait(delay, self.log.fsync_p99()), delay.term);
        let answers = self.answers.clone();
        tokio::spawn(async move {
            tokio::time::sleep(wait).await;
            // The driver may have ended.
            drop(answers.send(Event::CampaignDue { term }));
        });
    }
}
