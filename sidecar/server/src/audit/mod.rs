//! The audit log: one JSON line for each administrative request, denial and chosen write (`docs/operating/audit.md`).
//!
//! Requests share their thread with Raft, so recording never waits for the output. A line is queued or dropped, and a thread writes it.

mod line;
mod output;
mod queue;
mod text;

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use bytes::Bytes;
use serde::Serialize;

pub(crate) use self::line::{Actor, Event, Outcome, Via};
use self::output::Output;
pub use self::output::Target;
use self::queue::Queue;
pub(crate) use self::text::Text;
pub(crate) use crate::metrics::AuditClass as Class;
use crate::metrics::Metrics;

/// How long a member that stops waits for its last lines.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

/// The audit flags.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuditSettings {
    /// Where the lines go.
    pub target: Target,
    /// Writes of keys with one of these prefixes are logged too.
    pub write_prefixes: Vec<Bytes>,
}

/// A handle to the audit log; cheap to clone. The default is off, and records nothing.
#[derive(Clone, Debug, Default)]
pub struct AuditLog(Option<Arc<Shared>>);

#[derive(Debug)]
struct Shared {
    member: String,
    write_prefixes: Vec<Bytes>,
    queue: Queue,
}

impl AuditLog {
    /// Opens the output and starts its thread, which runs for as long as the process does. Without settings, the log is off.
    ///
    /// # Errors
    /// The output cannot be opened.
    pub fn start(settings: Option<&AuditSettings>, member: &str, metrics: &Metrics) -> anyhow::Result<Self> {
        let Some(AuditSettings { target, write_prefixes }) = settings.cloned() else {
            return Ok(Self::default());
        };
        let output = Output::open(target.clone(), metrics.audit().clone()).with_context(|| {
            format!("--audit-log {target} cannot be opened: name a file in a writable directory, or stdout")
        })?;
        let queue = Queue::new(metrics.audit().clone());
        let shared = Arc::new(Shared { member: member.to_owned(), write_prefixes, queue });
        let log = Self(Some(Arc::clone(&shared)));
        std::thread::Builder::new()
            .name("audit".to_owned())
            .spawn(move || output.run(&shared.queue, &shared.member))
            .context("cannot start the thread for the audit log")?;
        let prefixes: Vec<Text> = log.write_prefixes().iter().map(Text::new).collect();
        log.record_own("Started", &serde_json::json!({ "write_prefixes": prefixes }));
        Ok(log)
    }

    pub(crate) const fn is_on(&self) -> bool {
        self.0.is_some()
    }

    pub(crate) fn write_prefixes(&self) -> &[Bytes] {
        self.0.as_ref().map_or(&[], |shared| &shared.write_prefixes)
    }

    /// Queues a line. A denial always counts as [`Class::Denied`], because anyone can cause one.
    pub(crate) fn record(&self, class: Class, event: Event<'_>, request: &impl Serialize) {
        let Some(shared) = &self.0 else { return };
        let class = if matches!(event.outcome, Outcome::Denied(_)) { Class::Denied } else { class };
        shared.queue.push(class, || event.line(&shared.member, request));
    }

    /// Queues a line about something that the member did or saw without a request.
    pub(crate) fn record_own(&self, name: &str, details: &impl Serialize) {
        self.record(Class::Admin, Event::own(name, &Outcome::Ok), details);
    }

    /// Records that the member stops, and waits briefly until all lines are written.
    pub async fn close(&self) {
        let Some(shared) = &self.0 else { return };
        self.record_own("Stopped", &serde_json::json!({}));
        let deadline = Instant::now() + FLUSH_TIMEOUT;
        while !shared.queue.is_written() && Instant::now() < deadline {
            tokio::time::sleep(output::PAUSE).await;
        }
    }
}
