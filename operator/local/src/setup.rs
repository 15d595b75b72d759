//! Prepares a run from its options and manifest: locks, directories, record, and how each member is started.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::time::Duration;

use k8s_openapi::jiff::Timestamp;
use outrigger_resources::cluster::ids::{ClusterName, PodId, Pool};
use outrigger_settings::flags::{self, Setting};

use crate::dns::service_name;
use crate::errors::LocalError;
use crate::file_lock::FileLock;
use crate::layout::Layout;
use crate::loopback::{APP_PORT, CLIENT_PORT, HTTP_PORT, Loopback, PEER_PORT};
use crate::manifest::Manifest;
use crate::member::Launch;
use crate::range::{self, Need, Taken};
use crate::record::{Content, Record, replace_file};
use crate::stopped;

/// How long to wait for the ports of a killed run: its members end by themselves, but a moment later.
pub(crate) const PORTS_WITHIN: Duration = Duration::from_secs(5);

/// After how many commands an application is first asked to save, so that a broken `save` shows at once.
const SAVE_AFTER_COMMANDS: u32 = 3;

/// What a local run is started with.
#[derive(Clone, Debug)]
pub struct Options {
    /// The manifest.
    pub manifest: PathBuf,
    /// The cluster's data directory; `.outrigger/NAME` when absent.
    pub data_dir: Option<PathBuf>,
    /// The addresses; the first range that is free when absent.
    pub loopback: Option<Loopback>,
    /// The DNS server's port.
    pub dns_port: u16,
    /// Whether there is a DNS server at all.
    pub dns: bool,
    /// The headless service's name; `NAME-peers` when absent.
    pub service: Option<String>,
    /// The sidecar; the one beside this program when absent.
    pub sidecar: Option<PathBuf>,
    /// The snapshot that a new cluster begins with.
    pub restore_from: Option<PathBuf>,
    /// Amends `spec.onRestore` for that snapshot.
    pub exclusions: outrigger_resources::backup::ExclusionArgs,
    /// The command of the application that runs beside each member, if one does.
    pub app: Option<String>,
    /// End, with all members stopped, once the cluster is as the manifest says; after this many seconds, fail.
    pub once_within_seconds: Option<u64>,
    /// Print a new block when something changed, instead of redrawing a screen.
    pub plain: bool,
}

/// What stays the same for a whole run.
#[derive(Debug)]
pub struct Ground {
    /// Paths.
    pub layout: Layout,
    /// Addresses.
    pub loopback: Loopback,
    /// Why the default range was not taken; absent if it was, or if the range was given.
    pub instead: Option<String>,
    /// The address of the DNS server, whether or not one runs there.
    pub dns_server: std::net::SocketAddr,
    /// The headless service's full name.
    pub service: String,
    /// The sidecar.
    pub sidecar: PathBuf,
    /// The initial size that members are started with; it stays constant, because a change would restart every member.
    pub initial_size: u8,
    _locks: [FileLock; 2],
}

/// Takes the locks, makes the directories and opens the record.
///
/// # Errors
/// Something is in use, missing, or cannot be read.
pub fn prepare(options: &Options, manifest: &Manifest) -> Result<(Ground, Record), LocalError> {
    let name = &manifest.wanted.name;
    let root = options.data_dir.clone().unwrap_or_else(|| Layout::default_root(&name.0));
    let was_here = pods_on_disk(&Layout::new(root.clone()), name, Pool::Main);
    if !options.dns && was_here == 0 {
        return Err(LocalError::FreshWithoutDns { root });
    }
    let sidecar = sidecar(options.sidecar.as_deref())?;
    // The range is locked before the directory is created, so that a refused run leaves nothing behind.
    let shown = std::path::absolute(&root).unwrap_or_else(|_| root.clone());
    let holder = format!("process {} (cluster {name}, data in {})", std::process::id(), shown.display());
    let need = Need {
        holder: &holder,
        pods: manifest.wanted.replicas.max(was_here),
        patience: if was_here == 0 { Duration::ZERO } else { PORTS_WITHIN },
    };
    let Taken { range: loopback, lock: range_lock, instead } =
        range::take(options.loopback, Loopback::default(), need)?;
    let layout = Layout::create(&root)?;
    let directory_lock = layout.lock(&name.0)?;
    let initial = Content {
        name: name.0.clone(),
        created_unix_seconds: Timestamp::now().as_second(),
        pods: pods_on_disk(&layout, name, Pool::Main),
        arbiter: pods_on_disk(&layout, name, Pool::Arbiter) > 0,
        initial_size: manifest.wanted.sizes.voter_count(),
        ..Content::default()
    };
    stopped::check_name(&layout, &name.0)?;
    let record = Record::open(layout.record(), initial)?;
    record.founding()?;
    let service = options.service.clone().unwrap_or_else(|| format!("{name}-peers"));
    let ground = Ground {
        layout,
        loopback,
        instead,
        dns_server: loopback.dns(options.dns_port),
        service: service_name(&service, &manifest.wanted.namespace),
        sidecar,
        initial_size: record.content().initial_size,
        _locks: [directory_lock, range_lock],
    };
    Ok((ground, record))
}

/// Stores a copy of a manifest that can be read only once; returns its path.
///
/// # Errors
/// The file cannot be written.
pub fn keep_manifest(layout: &Layout, text: &str) -> Result<PathBuf, LocalError> {
    let path = layout.manifest();
    let written = replace_file(&path, text.as_bytes());
    written.map_err(|source| LocalError::File { what: "write", path: path.clone(), source })?;
    Ok(path)
}

impl Ground {
    /// How one member is started.
    #[must_use]
    pub fn launch(&self, manifest: &Manifest, ordinal: PodId) -> Launch {
        let wanted = manifest.wanted.of_pool(ordinal.pool);
        let pod = wanted.name.pod(ordinal);
        let listen = |port| self.loopback.socket(ordinal, port).to_string();
        let volume = self.layout.volume(&pod);
        let own: [(Setting, OsString); 12] = [
            (flags::NAME, pod.clone().into()),
            (flags::DATA_DIR, volume.clone().into()),
            (flags::LISTEN_CLIENT, listen(CLIENT_PORT).into()),
            (flags::LISTEN_PEER, listen(PEER_PORT).into()),
            (flags::LISTEN_HTTP, listen(HTTP_PORT).into()),
            (flags::ADVERTISE_PEER, format!("{pod}.{}:{PEER_PORT}", self.service).into()),
            (flags::ADVERTISE_CLIENT, format!("http://{}", listen(CLIENT_PORT)).into()),
            (flags::PEERS_DNS, self.service.clone().into()),
            (flags::DNS_SERVER, self.dns_server.to_string().into()),
            (flags::PEER_TLS_DIR, self.layout.current_certificates().into()),
            (flags::PEER_TLS_NAME, pod.clone().into()),
            (flags::CLUSTER_SIZE, self.initial_size.to_string().into()),
        ];
        let mut arguments: Vec<OsString> = vec!["run".into()];
        arguments.extend(own.into_iter().flat_map(|(flag, value)| [flag.switch().into(), value]));
        arguments.extend(wanted.flags(&listen(APP_PORT)).into_iter().map(OsString::from));
        arguments.push(flags::EXIT_WITH_STDIN.switch().into());
        Launch {
            address: self.loopback.member(ordinal),
            program: self.sidecar.clone(),
            log: self.layout.log(&pod),
            arguments,
            environment: vec![(
                flags::APP_SAVE_AFTER_COMMANDS.variable,
                SAVE_AFTER_COMMANDS.to_string().into(),
            )],
            pod,
            volume,
        }
    }

    /// Checks that a member's ports are free.
    ///
    /// This is done before the first start only: after that the member itself reports a taken port.
    ///
    /// # Errors
    /// Another process has one of them.
    pub fn check_ports(&self, ordinal: PodId) -> Result<(), LocalError> {
        range::check_ports(self.loopback, ordinal)
    }
}

/// The number of pods that the volumes on disk need.
///
/// A new record begins with it, because a volume without a process cannot report the cluster that it belongs to.
fn pods_on_disk(layout: &Layout, name: &ClusterName, pool: Pool) -> u8 {
    let entries = std::fs::read_dir(layout.volumes()).into_iter().flatten().flatten();
    let ordinals = entries.filter_map(|entry| name.pod_id(entry.file_name().to_str()?));
    ordinals.filter(|pod| pod.pool == pool).map(|pod| pod.ordinal.saturating_add(1)).max().unwrap_or(0)
}

fn sidecar(given: Option<&Path>) -> Result<PathBuf, LocalError> {
    let beside = || std::env::current_exe().ok().and_then(|exe| Some(exe.parent()?.join("outrigger")));
    let path = given.map(Path::to_owned).or_else(beside).unwrap_or_else(|| PathBuf::from("outrigger"));
    if !path.is_file() {
        return Err(LocalError::NoSidecar { path });
    }
    // Absolute, because a bare file name would be looked up in `PATH`.
    Ok(std::fs::canonicalize(&path).unwrap_or(path))
}

#[cfg(test)]
mod tests;
