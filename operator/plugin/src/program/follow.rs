//! `logs --follow`: prints the new lines of the container in every pod.
//!
//! A standby's container prints only the wrapper's few lines. So following them all needs no knowledge of who leads, and misses no line
//! at a failover.

use std::collections::HashMap;
use std::io::{self, Write as _};
use std::time::Duration;

use futures::stream::FuturesUnordered;
use futures::{AsyncBufReadExt as _, StreamExt as _};
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::jiff::Timestamp;
use kube::api::LogParams;
use kube::{Api, ResourceExt as _};
use outrigger_resources::output;
use outrigger_text::error_chain;

use super::Logs;
use crate::cluster_reader::{ClusterReader, api_error};
use crate::errors::PluginError;

const LIST_INTERVAL: Duration = Duration::from_secs(1);

/// One start of the container in one pod.
#[derive(Debug)]
struct Instance {
    id: String,
    pod: String,
    is_running: bool,
    /// Where its log is read from, until a line has been printed.
    tail: Option<i64>,
    /// The time of its last printed line.
    printed: Option<Timestamp>,
}

/// The instances of the container that have a log.
fn instances(pods: &[Pod], container: &str) -> Vec<Instance> {
    let of_pod = |pod: &Pod| {
        let status = pod.status.as_ref()?;
        let mut all = status.container_statuses.iter().chain(&status.init_container_statuses).flatten();
        let found = all.find(|status| status.name == container)?;
        let is_running = found.state.as_ref().is_some_and(|state| state.running.is_some());
        Some(Instance {
            id: found.container_id.clone()?,
            pod: pod.name_any(),
            is_running,
            tail: None,
            printed: None,
        })
    };
    pods.iter().filter_map(of_pod).collect()
}

/// `leader` is the pod whose earlier lines are printed too.
pub(super) async fn follow(
    reader: &ClusterReader<'_>,
    how: &Logs,
    container: &str,
    leader: Option<&str>,
) -> Result<(), PluginError> {
    let printer = Printer { api: reader.pods(), how, container, start: how.start() };
    let list = async || tokio::try_join!(reader.members(), reader.learners()).map(|(a, b)| [a, b].concat());
    let mut found = instances(&list().await?, container);
    if found.is_empty() {
        return Err(PluginError::NoLog { name: reader.name.to_owned(), container: container.to_owned() });
    }
    for instance in &mut found {
        let is_shown = leader.is_none_or(|leader| leader == instance.pod);
        instance.tail = if is_shown { Some(how.tail).filter(|lines| *lines >= 0) } else { Some(0) };
    }
    // By container ID: an instance whose stream has broken, or `None` if it is being read or is done.
    let mut known: HashMap<String, Option<Instance>> = HashMap::new();
    let mut streams = FuturesUnordered::new();
    let mut ticks = tokio::time::interval(LIST_INTERVAL);
    loop {
        for new in found.drain(..) {
            let next = match known.insert(new.id.clone(), None) {
                None => Some(new),
                Some(broken) => broken.map(|broken| Instance { is_running: new.is_running, ..broken }),
            };
            streams.extend(next.map(|instance| printer.print(instance)));
        }
        tokio::select! {
            Some(ended) = streams.next() => {
                let Some(instance) = ended? else { return Ok(()) };
                if instance.is_running {
                    known.insert(instance.id.clone(), Some(instance));
                }
            }
            _ = ticks.tick() => match list().await {
                Ok(pods) => found = instances(&pods, container),
                Err(error) => drop(output::line(&mut io::stderr(), &error_chain(&error))),
            },
        }
    }
}

struct Printer<'a> {
    api: Api<Pod>,
    how: &'a Logs,
    container: &'a str,
    start: Option<Timestamp>,
}

impl Printer<'_> {
    /// Prints until the stream ends. Returns `None` if standard output is closed, as by `| head`.
    async fn print(&self, mut instance: Instance) -> Result<Option<Instance>, PluginError> {
        let wanted = LogParams {
            container: Some(self.container.to_owned()),
            follow: true,
            timestamps: true,
            tail_lines: instance.tail.filter(|_| instance.printed.is_none()),
            since_time: instance.printed.or(self.start),
            ..LogParams::default()
        };
        let mut stream = match self.api.log_stream(&instance.pod, &wanted).await {
            Ok(stream) => Box::pin(stream),
            Err(error) if matches!(&error, kube::Error::Api(status) if status.code == 403) => {
                return Err(api_error(|| format!("reading the log of {}", instance.pod))(error));
            }
            // Its node may be cut off, or the pod gone.
            Err(_) => return Ok(Some(instance)),
        };
        let source = format!("[pod/{}/{}] ", instance.pod, self.container);
        let (resumed_after, mut line) = (instance.printed, Vec::new());
        while stream.read_until(b'\n', &mut line).await.is_ok_and(|bytes| bytes > 0) {
            // The API takes whole seconds, so a resumed stream repeats some lines.
            if let Some((time, text)) = dated(&line).filter(|(time, _)| Some(*time) > resumed_after) {
                let prefix = if self.how.prefix { source.as_bytes() } else { &[] };
                let text = if self.how.timestamps { &line } else { text };
                if io::stdout().write_all(&[prefix, text].concat()).is_err() {
                    return Ok(None);
                }
                instance.printed = Some(time);
            }
            line.clear();
        }
        Ok(Some(instance))
    }
}

/// A line's time, and the rest of it. The kubelet's own errors have no time.
fn dated(line: &[u8]) -> Option<(Timestamp, &[u8])> {
    let (time, text) = line.split_at(line.iter().position(|byte| *byte == b' ')? + 1);
    Some((str::from_utf8(time).ok()?.trim_end().parse().ok()?, text))
}
