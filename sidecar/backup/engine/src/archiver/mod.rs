//! `backup archive`: follows a member's committed log, and uploads it in segments (ADR 20).
//!
//! Its loops share one thread and one [`Progress`]. Each waits for one party only, so a hung store does not falsify the times of commits, and
//! a hung member delays no upload.

mod encoder;
mod follow;
mod progress;
mod spool;
mod watch;

use std::cell::RefCell;
use std::convert::Infallible;
use std::io::Write as _;
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use futures::future::{LocalBoxFuture, join_all};
use outrigger_backup::name::Home;
use outrigger_backup::{Store, StoreError};
use outrigger_connect::Endpoints;
use outrigger_text::error_chain;
use tokio::time::{Instant, sleep, timeout};

use self::encoder::Encoder;
use self::progress::{Part, Progress};
use self::spool::Spool;
use super::connection::Connection;
use super::error::RestoreError;
use super::files::file_error;
use super::options::{ArchiveOptions, OpenStore};
use super::{Pending, now_millis};

/// The name that `--log-level` directives use for this module.
const LOG_TARGET: &str = "outrigger_sidecar::cli::backup::archiver";

/// From the start of one read to that of the next. With the time of a read, it stays below the 0.1 s to which commits are dated.
const TICK: Duration = Duration::from_millis(80);
const RETRY: Duration = Duration::from_secs(1);
const REPORT_INTERVAL: Duration = Duration::from_secs(2);
const WARN_INTERVAL: Duration = Duration::from_secs(30);
/// How long the last uploads may take: less than a pod's default grace period.
const STOP_TIMEOUT: Duration = Duration::from_secs(15);

struct Archiver<'a> {
    endpoints: &'a Endpoints,
    members: Vec<String>,
    opener: &'a dyn OpenStore,
    store: RefCell<Rc<Store>>,
    site: Option<&'a str>,
    kubernetes_id: Option<&'a str>,
    home: Home,
    encoder: RefCell<Encoder>,
    /// Whether it has no keys, and the user may have forgotten them.
    may_lack_keys: bool,
    work_dir: &'a Path,
    progress: RefCell<Progress<tempfile::TempPath>>,
    warned: RefCell<Instant>,
}

/// Uploads the committed log until `stop` resolves, and then what is left of it.
pub fn archive<'a>(
    endpoints: &'a Endpoints,
    options: ArchiveOptions<'a>,
    stop: LocalBoxFuture<'a, ()>,
) -> Pending<'a, ()> {
    Box::pin(run(endpoints, options, stop))
}

async fn run(
    endpoints: &Endpoints,
    options: ArchiveOptions<'_>,
    stop: LocalBoxFuture<'_, ()>,
) -> Result<(), RestoreError> {
    let ArchiveOptions { store, site, kubernetes_id, home, members, recipients, allows_plaintext, work_dir } =
        options;
    let spool = Spool::create(work_dir).map_err(file_error(work_dir, "written"))?;
    let progress = Progress::new(now_millis(), recipients.fingerprint().map(str::to_owned));
    let archiver = Archiver {
        endpoints,
        members,
        opener: store,
        store: RefCell::new(Rc::new(store.open()?)),
        site,
        kubernetes_id,
        home,
        may_lack_keys: recipients.is_empty() && !allows_plaintext,
        encoder: RefCell::new(Encoder::new(recipients)),
        work_dir: &spool.path,
        progress: RefCell::new(progress),
        warned: RefCell::new(Instant::now()),
    };
    let stop = async {
        stop.await;
        // For the commits just before the signal.
        sleep(4 * TICK).await;
    };
    tokio::select! {
        () = stop => {}
        Err(error) = archiver.follow() => return Err(error),
        Err(error) = archiver.seal_when_due() => return Err(error),
        Err(error) = archiver.upload() => return Err(error),
        () = archiver.watch_store() => {}
        _ = join_all(archiver.members.iter().map(|member| archiver.report_to(member))) => {}
    }
    archiver.seal()?;
    archiver.progress.borrow_mut().record_idle_time();
    archiver.seal()?;
    timeout(STOP_TIMEOUT, archiver.upload_all()).await.map_err(|_| {
        RestoreError::Incomplete(
            "the last commits are not uploaded; the next start reads them from a member".to_owned(),
        )
    })?
}

impl Archiver<'_> {
    /// Opens the store anew, with the current credentials.
    fn reopen(&self) -> Result<Rc<Store>, RestoreError> {
        let store = Rc::new(self.opener.open()?);
        self.store.replace(Rc::clone(&store));
        Ok(store)
    }

    async fn seal_when_due(&self) -> Result<Infallible, RestoreError> {
        loop {
            sleep(TICK).await;
            if self.progress.borrow().is_due(now_millis()) {
                self.seal()?;
            }
        }
    }

    /// Moves the open segment to the work directory.
    fn seal(&self) -> Result<(), RestoreError> {
        let write = |cluster: u64| {
            let mut encoder = self.encoder.borrow_mut();
            let (bytes, checksum) = encoder.finish(cluster)?;
            let mut file = tempfile::Builder::new().prefix("segment-").tempfile_in(self.work_dir)?;
            file.write_all(bytes)?;
            Ok((file.into_temp_path(), checksum))
        };
        self.progress.borrow_mut().seal(write).map_err(file_error(self.work_dir, "written"))
    }

    async fn upload(&self) -> Result<Infallible, RestoreError> {
        loop {
            self.upload_all().await?;
            sleep(TICK).await;
        }
    }

    /// Uploads in log order, so that the store never has a hole.
    async fn upload_all(&self) -> Result<(), RestoreError> {
        let next = || {
            self.progress.borrow().next_upload().map(|sealed| {
                (sealed.name.key(&self.home.cluster_folder(sealed.cluster)), sealed.file.to_path_buf())
            })
        };
        while let Some((key, path)) = next() {
            let store = Rc::clone(&self.store.borrow());
            match put_segment(&store, &key, &path).await {
                Ok(()) => {
                    self.progress.borrow_mut().uploaded();
                    self.set_problem(Part::Upload, None);
                }
                // The next start reads these entries again.
                Err(error @ StoreError::Local { .. }) => return Err(error.into()),
                Err(error) => {
                    self.set_problem(Part::Upload, Some(error_chain(&error)));
                    sleep(RETRY).await;
                    // If this fails, the next listing reports it.
                    drop(self.reopen());
                }
            }
        }
        Ok(())
    }

    /// The operator reads the report in the members' status, so the archiver needs no port.
    async fn report_to(&self, member: &str) {
        loop {
            let status = || self.progress.borrow().status(now_millis());
            // Members keep their WAL from the first report on, and refuse one without their cluster ID.
            while status().cluster_id == 0 {
                sleep(TICK).await;
            }
            if let Ok(mut connection) = Connection::open(self.endpoints, member, None).await {
                while connection.report_archive(status()).await.is_ok() {
                    sleep(REPORT_INTERVAL).await;
                }
            }
            sleep(REPORT_INTERVAL).await;
        }
    }

    fn set_problem(&self, part: Part, problem: Option<String>) {
        let problems = &mut self.progress.borrow_mut().problems;
        match problem {
            Some(problem) => {
                // Each member has its own error, so a change of the text is no news.
                let mut warned = self.warned.borrow_mut();
                if !problems.contains_key(&part) || warned.elapsed() >= WARN_INTERVAL {
                    tracing::warn!(target: LOG_TARGET, ?part, problem, "retrying");
                    *warned = Instant::now();
                }
                problems.insert(part, problem);
            }
            None if problems.remove(&part).is_some() => {
                tracing::info!(target: LOG_TARGET, ?part, "recovered");
            }
            None => {}
        }
    }
}

/// Another archiver may have stored the same file. That counts only if it reads back the same.
async fn put_segment(store: &Store, key: &str, path: &Path) -> Result<(), StoreError> {
    let result = store.put(key, path).await;
    if matches!(result, Err(StoreError::Exists(_))) {
        let mut stored = Vec::new();
        store.read(key, |piece| stored.write_all(piece)).await?;
        if std::fs::read(path).is_ok_and(|own| own == stored) {
            return Ok(());
        }
    }
    result
}
