//! A watch of one kind of object, as a sequence of complete lists and single changes.

use std::fmt::Debug;
use std::time::Duration;

use futures::StreamExt as _;
use kube::runtime::watcher::{self, Event};
use kube::{Api, Resource};
use serde::de::DeserializeOwned;
use tokio::sync::watch;

/// kube notices a silent connection only when the watch should have ended, which by default is after five minutes.
const WATCH_SECONDS: u32 = 30;
/// The longest wait after a failure.
const LONGEST_BACKOFF: Duration = Duration::from_secs(15);

pub(super) enum Change<K> {
    /// These are all the objects.
    Listed(Vec<K>),
    Applied(K),
    Deleted(K),
}

/// Reports the changes of the objects that have `label`, and adds one to `listed` after the first list. It never returns.
///
/// A namespace that may not be read counts as empty. Deleting a watched namespace also deletes the operator's Role in it, and that must not
/// keep the operator from becoming ready.
pub(super) async fn watch_objects<K>(
    api: Api<K>,
    label: Option<&str>,
    listed: &watch::Sender<usize>,
    mut on_change: impl FnMut(Change<K>),
) where
    K: Resource<DynamicType = ()> + Clone + DeserializeOwned + Debug + Send + 'static,
{
    let config = watcher::Config::default().timeout(WATCH_SECONDS);
    let config = watcher::Config { label_selector: label.map(str::to_owned), ..config };
    let start = || watcher::watcher(api.clone(), config.clone()).boxed();
    let (mut events, mut page, mut failures, mut has_listed) = (start(), Vec::new(), 0_u32, false);
    while let Some(event) = events.next().await {
        let change = match event {
            Ok(Event::Init) => {
                page.clear();
                continue;
            }
            Ok(Event::InitApply(object)) => {
                page.push(object);
                continue;
            }
            Ok(Event::InitDone) => Ok(Change::Listed(std::mem::take(&mut page))),
            Ok(Event::Apply(object)) => Ok(Change::Applied(object)),
            Ok(Event::Delete(object)) => Ok(Change::Deleted(object)),
            Err(error) => Err(error),
        };
        failures = if change.is_ok() { 0 } else { failures.saturating_add(1) };
        let change = change.map(Some).unwrap_or_else(|error| {
            if failures == 2 {
                let error = outrigger_text::error_chain(&error);
                tracing::warn!(url = api.resource_url(), error, "the router's watch fails");
            }
            is_denied(&error).then(|| {
                // A watcher would resume where it stopped, without listing the objects again.
                events = start();
                Change::Listed(Vec::new())
            })
        });
        if let Some(change) = change {
            on_change(change);
            if !std::mem::replace(&mut has_listed, true) {
                listed.send_modify(|count| *count += 1);
            }
        }
        if failures > 0 {
            tokio::time::sleep(Duration::from_secs(failures.into()).min(LONGEST_BACKOFF)).await;
        }
    }
}

fn is_denied(error: &watcher::Error) -> bool {
    matches!(
        error,
        watcher::Error::InitialListFailed(kube::Error::Api(status))
        | watcher::Error::WatchStartFailed(kube::Error::Api(status))
        | watcher::Error::WatchError(status)
            if status.code == 403
    )
}
