//! The table of settings: the only place where a flag's name, default and help stand.

/// One setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Setting {
    /// The flag without its dashes; also the key in the file.
    pub flag: &'static str,
    /// What its value is called in the help; empty for a switch.
    pub value_name: &'static str,
    /// The default, if there is a fixed one.
    pub default: Option<&'static str>,
    /// For people: meaning, unit, range.
    pub help: &'static str,
}

impl Setting {
    /// The environment variable's name.
    #[must_use]
    pub fn variable(&self) -> String {
        variable(self.flag)
    }
}

/// `listen-client` → `OUTRIGGER_LISTEN_CLIENT`.
pub(super) fn variable(flag: &str) -> String {
    format!("OUTRIGGER_{}", flag.to_uppercase().replace('-', "_"))
}

const fn setting(
    flag: &'static str,
    value_name: &'static str,
    default: Option<&'static str>,
    help: &'static str,
) -> Setting {
    Setting { flag, value_name, default, help }
}

/// Every setting, in the order of the help.
pub static SETTINGS: &[Setting] = &[
    setting("name", "NAME", None, "This member's name: the pod's name, as listed in the desired membership"),
    setting(
        "data-dir",
        "DIR",
        None,
        "Directory of the WAL, the snapshots and the member's identity; locked while in use",
    ),
    setting(
        "listen-client",
        "IP:PORT",
        Some("[::]:2379"),
        "Address to listen on for clients (etcd v3, gRPC and HTTP); [::] includes IPv4",
    ),
    setting(
        "listen-peer",
        "IP:PORT",
        Some("[::]:2380"),
        "Address to listen on for peers and the admin service",
    ),
    setting(
        "listen-http",
        "IP:PORT",
        Some("[::]:2381"),
        "Address to listen on for probes, metrics and the JSON status",
    ),
    setting(
        "listen-app",
        "IP:PORT",
        None,
        "Loopback address, such as 127.0.0.1:2382, to listen on for an application with its own state machine (outrigger.v1.Consensus, plaintext) [default: off]",
    ),
    setting(
        "advertise-peer",
        "HOST:PORT",
        None,
        "How peers reach this member: a DNS name and port [default: --listen-peer if its IP is a fixed one, else the name \
         and the port of --listen-peer]",
    ),
    setting(
        "advertise-client",
        "URL",
        None,
        "How clients reach this member [default: https with TLS unless --client-plaintext is all, else http; the host of --advertise-peer, the port of --listen-client]",
    ),
    setting(
        "peers-dns",
        "NAME[:PORT]",
        None,
        "DNS name that resolves to every pod of the cluster: a headless service with publishNotReadyAddresses [default \
         port: --listen-peer's]",
    ),
    setting(
        "peer-tls-dir",
        "DIR",
        None,
        "Directory of this member's certificate for the peer and admin port: NAME.crt, NAME.key and ca.crt, as a Secret is \
         mounted; checked for changes every few seconds [default: no TLS on that port]",
    ),
    setting(
        "peer-tls-name",
        "NAME",
        None,
        "With --peer-tls-dir: the base name of the files, when one directory serves several members [default: tls]",
    ),
    setting(
        "cert-file",
        "FILE",
        None,
        "Server certificate of the client port, with its chain, in PEM; turns TLS on. Reloaded when it changes",
    ),
    setting("key-file", "FILE", None, "Private key of --cert-file, in PEM"),
    setting("auto-tls", "", None, "Turn TLS on with a self-signed certificate"),
    setting(
        "trusted-ca-file",
        "FILE",
        None,
        "CA certificates that client certificates are verified with, in PEM. As in etcd, it makes a client certificate required",
    ),
    setting(
        "client-cert-auth",
        "",
        None,
        "With --trusted-ca-file: when authentication is enabled, a client certificate's common name is the user",
    ),
    setting(
        "client-cert-optional",
        "",
        None,
        "With --trusted-ca-file: also accept clients without a certificate",
    ),
    setting(
        "client-crl-file",
        "FILE",
        None,
        "With --trusted-ca-file: certificate revocation lists for client certificates, in PEM or DER",
    ),
    setting(
        "wait-for-tls-files",
        "",
        None,
        "Start even if the client port's TLS files are missing or invalid, and refuse TLS connections until they are valid",
    ),
    setting(
        "client-plaintext",
        "WHERE",
        None,
        "With TLS: where plaintext is still accepted: none, loopback (connections to a loopback address) or all [default: none]",
    ),
    setting(
        "tls-min-version",
        "VERSION",
        None,
        "Lowest TLS version of the client port: TLS1.2 or TLS1.3 [default: TLS1.2]",
    ),
    setting(
        "tls-max-version",
        "VERSION",
        None,
        "Highest TLS version of the client port: TLS1.2 or TLS1.3 [default: TLS1.3]",
    ),
    setting(
        "cipher-suites",
        "LIST",
        None,
        "TLS 1.2 cipher suites of the client port, by their IANA names, separated by commas [default: ECDHE with AES-GCM or ChaCha20]",
    ),
    setting(
        "auth-token",
        "TYPE",
        Some("simple"),
        "Type of auth tokens: simple, or jwt,pub-key=FILE,priv-key=FILE,sign-method=RS256,ttl=5m; the same on every member",
    ),
    setting("auth-token-ttl", "SECONDS", Some("300"), "How long an unused simple token stays valid"),
    setting("bcrypt-cost", "N", Some("10"), "Cost of hashing a password, 4 to 31"),
    setting(
        "local-user",
        "NAME",
        None,
        "When authentication is enabled: the user of requests without credentials that connect to a loopback address",
    ),
    setting(
        "require-auth",
        "",
        None,
        "Reject clients until authentication is enabled, and reject AuthDisable on the client port",
    ),
    setting("enable-grpc-gateway", "", Some("true"), "Serve the JSON API under /v3 on the client port"),
    setting(
        "cors",
        "LIST",
        None,
        "Origins of web pages that may use the JSON API, separated by commas, or * for all [default: none]",
    ),
    setting(
        "host-whitelist",
        "LIST",
        None,
        "Host names that plaintext HTTP requests may have, separated by commas, or * for all [default: *]",
    ),
    setting(
        "max-txn-ops",
        "N",
        Some("128"),
        "Maximum number of comparisons, or of operations per branch, in a transaction. Above 128, writes need feature level 2",
    ),
    setting(
        "watch-progress-notify-interval",
        "DURATION",
        Some("10m"),
        "How often an idle watcher that asked for progress notifications gets one, at least 100ms",
    ),
    setting(
        "max-client-connections",
        "N",
        Some("16384"),
        "Maximum connections to the client port, 1 to 1000000; fewer if the process may not open enough files. A low memory limit lowers the default",
    ),
    setting(
        "max-concurrent-streams",
        "N",
        Some("32768"),
        "Maximum concurrent streams on one client connection; 0 for no limit",
    ),
    setting(
        "max-watch-streams",
        "N",
        Some("40000"),
        "Maximum watch streams on this member, and as many lease keepalive streams, 1 to 10000000. One connection gets up to 7/16 of them. A low memory limit lowers the default",
    ),
    setting(
        "http-token-file",
        "FILE",
        None,
        "File with a bearer token of at least 16 bytes that allows removing members and writing metadata over plaintext HTTP, from any address. Without it only the admin socket, admin.sock in --data-dir, accepts changes",
    ),
    setting("dns-server", "IP[:PORT]", None, "DNS server to query [default: the system's; default port: 53]"),
    setting(
        "cluster-size",
        "N",
        Some("1"),
        "Number of pods expected at bootstrap, 1 to 99; shown in the status",
    ),
    setting(
        "found",
        "",
        None,
        "Bootstrap the cluster manually, once all peers in DNS report an empty disk and --initial-members are present; ignored if this disk belongs to a cluster",
    ),
    setting(
        "initial-members",
        "N",
        None,
        "With --found: members to wait for, this one included [default: --cluster-size]",
    ),
    setting(
        "restore-from",
        "FILE",
        None,
        "With --found: restore a snapshot from etcd or `snapshot save`; ignored if this disk belongs to a cluster",
    ),
    setting(
        "restore-revision-bump",
        "N",
        None,
        "With --restore-from: amount to add to the snapshot's revision, 1 to 1099511627776; must exceed the revisions written since it was taken, so that no client sees a revision twice [default: 1000000000, and 20000 for each second since then]",
    ),
    setting(
        "retired-clusters",
        "ID,...",
        None,
        "Set by the operator in a recovery: never run or join these clusters, and rename a data directory of one to DIR-ID",
    ),
    setting(
        "resumed-cluster",
        "ID",
        None,
        "Set by the operator after a canceled recovery: move DIR-ID back if the data directory belongs to no cluster",
    ),
    setting(
        "heartbeat-interval",
        "DURATION",
        Some("100ms"),
        "Time between heartbeats (one Raft tick), 10ms to 10s; the same on every member",
    ),
    setting(
        "election-timeout",
        "DURATION",
        Some("1s"),
        "Time without a heartbeat from the leader before an election starts, at least 3 heartbeats, at most 60s (a leader whose process exits is replaced sooner)",
    ),
    setting(
        "request-timeout",
        "DURATION",
        Some("5s"),
        "Time before a request times out, at least --election-timeout, at most 10m",
    ),
    setting(
        "raise-level-after",
        "DURATION",
        Some("10m"),
        "How long all members must have run a newer version before the cluster's feature level is raised, 0s to 720h; until then a rollback is possible",
    ),
    setting(
        "snapshot-every-bytes",
        "BYTES",
        Some("64MiB"),
        "Take a snapshot when the entries since the last one exceed both this size and that snapshot's size, 1MiB to 64GiB",
    ),
    setting(
        "wal-segment-bytes",
        "BYTES",
        Some("64MiB"),
        "Size of a WAL segment, a multiple of 4KiB from 1MiB to 1GiB, at least 4 times the largest --max-request-bytes of any \
         member",
    ),
    setting(
        "max-request-bytes",
        "BYTES",
        Some("1536KiB"),
        "Largest client request, 4KiB to 16MiB; the same on every member",
    ),
    setting(
        "quota-bytes",
        "BYTES",
        Some("0"),
        "Storage quota of the keyspace with its history, 32KiB to 64GiB: beyond it only reads, deletes and compactions \
         are served; 0 for 2GiB",
    ),
    setting(
        "memory-limit",
        "BYTES",
        None,
        "Memory that the buffers and the value cache are sized for, at least 128MiB under load; 0 for no limit. Defaults to the \
         limit of the process's cgroup",
    ),
    setting(
        "app-limit-bytes",
        "BYTES",
        Some("16MiB"),
        "With --listen-app: size limit of the application's command log and, separately, of its saved state, 1MiB to 256MiB; \
         the same on every member. Beyond it commands are refused",
    ),
    setting(
        "app-save-after-commands",
        "N",
        Some("0"),
        "With --listen-app, for development: each time an application connects, ask for one save once this many commands are unsaved; 0 turns it off",
    ),
    setting(
        "app-detect-divergence",
        "",
        Some("true"),
        "With --listen-app: compare the application's results and state digests with those of the voters",
    ),
    setting(
        "auto-compaction-mode",
        "MODE",
        Some("periodic"),
        "What --auto-compaction-retention counts: periodic for time, revision for revisions",
    ),
    setting(
        "auto-compaction-retention",
        "TIME|N",
        Some("1h"),
        "History to keep: a duration, 1m to 720h (a bare number is hours), or a number of revisions; 0 keeps all. Compaction runs earlier once 80% of the quota is used",
    ),
    setting(
        "log-level",
        "LEVEL",
        Some("info"),
        "error, warn, info, debug, trace (the last two for Outrigger's own logs only), or directives such as `info,h2=debug`",
    ),
    setting("log-format", "FORMAT", Some("text"), "text or json, on standard error"),
    setting(
        "worker-threads",
        "N",
        None,
        "Threads that serve requests, 1 to 64; the WAL and the applier have their own [default: 1]",
    ),
    setting(
        "exit-with-stdin",
        "",
        None,
        "Stop as on SIGTERM when standard input ends, so that a runner that dies leaves no process behind",
    ),
];
