//! The settings of `outrigger run`: each one's flag, environment variable, default and help, and who sets it in a RaftCluster.

use std::fmt::Display;

use self::SetBy::{Field, Operator, User};

/// The variable that names the configuration file.
pub const CONFIG_VARIABLE: &str = "OUTRIGGER_CONFIG";

/// One setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Setting {
    /// The flag without its dashes; also the key in the file.
    pub flag: &'static str,
    /// The environment variable: `OUTRIGGER_` and the flag in capitals.
    pub variable: &'static str,
    /// What its value is called in the help; empty for a switch.
    pub value_name: &'static str,
    /// The default, if there is a fixed one.
    pub default: Option<&'static str>,
    /// Who sets it in a RaftCluster.
    pub set_by: SetBy,
    /// For people: meaning, unit, range.
    pub help: &'static str,
}

/// Who chooses a setting's value in a RaftCluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SetBy {
    /// The user, in `spec.sidecar.env`.
    User,
    /// The user, in these fields of the spec.
    Field(&'static str),
    /// The operator alone.
    Operator,
}

impl Setting {
    /// `--flag`, which turns a switch on.
    #[must_use]
    pub fn switch(&self) -> String {
        format!("--{}", self.flag)
    }

    /// `--flag=value`.
    #[must_use]
    pub fn with(&self, value: impl Display) -> String {
        format!("--{}={value}", self.flag)
    }

    /// The value in `--flag=value`, or an empty one for `--flag`. `None` for any other argument.
    #[must_use]
    pub fn value_in<'a>(&self, argument: &'a str) -> Option<&'a str> {
        let (name, value) = argument.split_once('=').unwrap_or((argument, ""));
        (name.strip_prefix("--")? == self.flag).then_some(value)
    }
}

/// Defines a constant for each row, `NAME: flag, value name, default, set by, help;`, and the list of all.
macro_rules! settings {
    ($($name:ident: $flag:literal, $value_name:literal, $default:expr, $set_by:expr, $help:literal;)*) => {
        $(
            #[doc = concat!("`--", $flag, "`.")]
            pub const $name: Setting = Setting {
                flag: $flag,
                variable: concat!("OUTRIGGER_", stringify!($name)),
                value_name: $value_name,
                default: $default,
                set_by: $set_by,
                help: $help,
            };
        )*
        /// Every setting, in the order of the help.
        pub static SETTINGS: &[Setting] = &[$($name),*];
    };
}

settings! {
    NAME: "name", "NAME", None, Operator,
        "This member's name: the pod's name, as listed in the desired membership";
    DATA_DIR: "data-dir", "DIR", None, Operator,
        "Directory of the WAL, the snapshots and the member's identity; locked while in use";
    LISTEN_CLIENT: "listen-client", "IP:PORT", Some("[::]:2379"), Field("spec.access and spec.auth"),
        "Address to listen on for clients (etcd v3, gRPC and HTTP); [::] includes IPv4";
    LISTEN_PEER: "listen-peer", "IP:PORT", Some("[::]:2380"), Operator,
        "Address to listen on for peers and the admin service";
    LISTEN_HTTP: "listen-http", "IP:PORT", Some("[::]:2381"), Operator,
        "Address to listen on for probes, metrics and the JSON status";
    LISTEN_APP: "listen-app", "IP:PORT", None, Field("spec.application"),
        "Loopback address, such as 127.0.0.1:2382, to listen on for an application with its own state machine (outrigger.v1.Consensus, \
         plaintext) [default: off]";
    ARBITER: "arbiter", "", None, Field("spec.arbiter"),
        "This voter runs without an application: it leads only while no other voter can. Give it the other members' --listen-app, which it \
         does not open";
    ADVERTISE_PEER: "advertise-peer", "HOST:PORT", None, Field("spec.serviceName"),
        "How peers reach this member: a DNS name and port [default: --listen-peer if its IP is a fixed one, else the name and the port of \
         --listen-peer]";
    ADVERTISE_CLIENT: "advertise-client", "URL", None, Field("spec.serviceName"),
        "How clients reach this member [default: https with TLS unless --client-plaintext is all, else http; the host of --advertise-peer, \
         the port of --listen-client]";
    PEERS_DNS: "peers-dns", "NAME[:PORT]", None, Field("spec.serviceName"),
        "DNS name that resolves to every pod of the cluster: a headless service with publishNotReadyAddresses [default port: \
         --listen-peer's]";
    PEERS: "peers", "LIST", None, Field("spec.serviceName"),
        "Instead of --peers-dns: the HOST[:PORT] of every member, separated by commas [default port: --listen-peer's]";
    PEER_TLS_DIR: "peer-tls-dir", "DIR", None, Operator,
        "Directory of this member's certificate for the peer and admin port: NAME.crt, NAME.key and ca.crt, as a Secret is mounted; checked \
         for changes every few seconds [default: no TLS on that port]";
    PEER_TLS_NAME: "peer-tls-name", "NAME", None, Operator,
        "With --peer-tls-dir: the base name of the files, when one directory serves several members [default: tls]";
    ALLOW_UNAUTHENTICATED: "allow-unauthenticated", "LIST", None, Field("spec.access and spec.auth"),
        "Whom to serve from other hosts without credentials, separated by commas: clients, who can then read and write every key while \
         authentication is disabled, and peers, who can then join and receive every key unless --peer-tls-dir is set [default: none]";
    CERT_FILE: "cert-file", "FILE", None, Field("spec.tls"),
        "Server certificate of the client port, with its chain, in PEM; turns TLS on. Reloaded when it changes";
    KEY_FILE: "key-file", "FILE", None, Field("spec.tls"),
        "Private key of --cert-file, in PEM";
    AUTO_TLS: "auto-tls", "", None, Field("spec.tls"),
        "Turn TLS on with a self-signed certificate";
    TRUSTED_CA_FILE: "trusted-ca-file", "FILE", None, Field("spec.tls"),
        "CA certificates that client certificates are verified with, in PEM. As in etcd, it makes a client certificate required";
    CLIENT_CERT_AUTH: "client-cert-auth", "", None, Field("spec.tls"),
        "With --trusted-ca-file: when authentication is enabled, a client certificate's common name is the user";
    CLIENT_CERT_OPTIONAL: "client-cert-optional", "", None, Field("spec.tls"),
        "With --trusted-ca-file: also accept clients without a certificate";
    CLIENT_CRL_FILE: "client-crl-file", "FILE", None, User,
        "With --trusted-ca-file: certificate revocation lists for client certificates, in PEM or DER";
    WAIT_FOR_TLS_FILES: "wait-for-tls-files", "", None, Field("spec.tls"),
        "Start even if the client port's TLS files are missing or invalid, and refuse TLS connections until they are valid";
    CLIENT_PLAINTEXT: "client-plaintext", "WHERE", None, Field("spec.tls"),
        "With TLS: where plaintext is still accepted: none, loopback (connections to a loopback address) or all [default: none]";
    TLS_MIN_VERSION: "tls-min-version", "VERSION", None, User,
        "Lowest TLS version of the client port: TLS1.2 or TLS1.3 [default: TLS1.2]";
    TLS_MAX_VERSION: "tls-max-version", "VERSION", None, User,
        "Highest TLS version of the client port: TLS1.2 or TLS1.3 [default: TLS1.3]";
    CIPHER_SUITES: "cipher-suites", "LIST", None, User,
        "TLS 1.2 cipher suites of the client port, by their IANA names, separated by commas [default: ECDHE with AES-GCM or ChaCha20]";
    AUTH_TOKEN: "auth-token", "TYPE", Some("simple"), User,
        "Type of auth tokens: simple, or jwt,pub-key=FILE,priv-key=FILE,sign-method=RS256,ttl=5m; the same on every member";
    AUTH_TOKEN_TTL: "auth-token-ttl", "SECONDS", Some("300"), User,
        "How long an unused simple token stays valid";
    BCRYPT_COST: "bcrypt-cost", "N", Some("10"), User,
        "Cost of hashing a password, 4 to 31";
    LOCAL_USER: "local-user", "NAME", None, Field("spec.access and spec.auth"),
        "When authentication is enabled: the user of requests without credentials that connect to a loopback address";
    REQUIRE_AUTH: "require-auth", "", None, Field("spec.access and spec.auth"),
        "Reject clients until authentication is enabled, and reject AuthDisable on the client port";
    AUDIT_LOG: "audit-log", "FILE", None, Field("spec.audit"),
        "Append one JSON line for each administrative request to this file, or to standard output if it is `stdout` [default: off]";
    AUDIT_WRITE_PREFIX: "audit-write-prefix", "PREFIX", None, Field("spec.audit"),
        "With --audit-log: also log the writes of keys that start with PREFIX; repeatable up to 64 times, and a list in the file; the \
         variable holds one prefix";
    ENABLE_GRPC_GATEWAY: "enable-grpc-gateway", "", Some("true"), User,
        "Serve the JSON API under /v3 on the client port";
    CORS: "cors", "LIST", None, User,
        "Origins of web pages that may use the JSON API, separated by commas, or * for all [default: none]";
    HOST_WHITELIST: "host-whitelist", "LIST", None, User,
        "Host names that plaintext HTTP requests may have, separated by commas, or * for all [default: *]";
    MAX_TXN_OPS: "max-txn-ops", "N", Some("128"), Field("spec.clients"),
        "Maximum number of comparisons, or of operations per branch, in a transaction";
    WATCH_PROGRESS_NOTIFY_INTERVAL: "watch-progress-notify-interval", "DURATION", Some("10m"), Field("spec.clients"),
        "How often an idle watcher that asked for progress notifications gets one, at least 100ms";
    MAX_CLIENT_CONNECTIONS: "max-client-connections", "N", Some("16384"), Field("spec.clients"),
        "Maximum connections to the client port, 1 to 1000000; fewer if the process may not open enough files. A low memory limit lowers the \
         default";
    MAX_CONCURRENT_STREAMS: "max-concurrent-streams", "N", Some("32768"), Field("spec.clients"),
        "Maximum concurrent streams on one client connection; 0 for no limit";
    MAX_WATCH_STREAMS: "max-watch-streams", "N", Some("40000"), Field("spec.clients"),
        "Maximum watch streams on this member, and as many lease keepalive streams, 1 to 10000000. One connection gets up to 7/16 of them. A \
         low memory limit lowers the default";
    HTTP_TOKEN_FILE: "http-token-file", "FILE", None, User,
        "File with a bearer token of at least 16 bytes that allows removing members and writing metadata over plaintext HTTP, from any \
         address. Without it only the admin socket, admin.sock in --data-dir, accepts changes";
    DNS_SERVER: "dns-server", "IP[:PORT]", None, User,
        "DNS server to query [default: the system's; default port: 53]";
    CLUSTER_SIZE: "cluster-size", "N", Some("1"), Field("spec.replicas and spec.bootstrap"),
        "Number of pods expected at bootstrap, 1 to 99; shown in the status. --found needs it if there are peers";
    FOUND: "found", "", None, Field("spec.replicas and spec.bootstrap"),
        "Bootstrap the cluster manually, once all peers report an empty disk and --initial-members are present; ignored if this disk \
         belongs to a cluster";
    INITIAL_MEMBERS: "initial-members", "N", None, Field("spec.replicas and spec.bootstrap"),
        "With --found: members to wait for, this one included [default: --cluster-size]";
    RESTORE_FROM: "restore-from", "FILE", None, Field("spec.replicas and spec.bootstrap"),
        "With --found: restore a snapshot from etcd or `snapshot save`; ignored if this disk belongs to a cluster";
    RESTORE_REVISION_BUMP: "restore-revision-bump", "N", None, Field("spec.replicas and spec.bootstrap"),
        "With --restore-from: amount to add to the snapshot's revision, 1 to 1099511627776; must exceed the revisions written since it was \
         taken, so that no client sees a revision twice [default: start at the Unix time in microseconds]";
    RESTORE_EXCLUDE_LEASED_KEYS: "restore-exclude-leased-keys", "", None, Field("spec.replicas and spec.bootstrap"),
        "With --restore-from: exclude all leases and their keys, such as locks";
    RESTORE_EXCLUDE_PREFIX: "restore-exclude-prefix", "PREFIX", None, Field("spec.replicas and spec.bootstrap"),
        "With --restore-from: exclude the keys that start with PREFIX; repeatable, and a list in the file; the variable holds one prefix";
    RETIRED_CLUSTERS: "retired-clusters", "ID,...", None, Operator,
        "Set by the operator in a recovery: never run or join these clusters, and rename a data directory of one to DIR-ID";
    RESUMED_CLUSTER: "resumed-cluster", "ID", None, Operator,
        "Set by the operator after a canceled recovery: move DIR-ID back if the data directory belongs to no cluster";
    HEARTBEAT_INTERVAL: "heartbeat-interval", "DURATION", Some("100ms"), Field("spec.consensus"),
        "Time between heartbeats (one Raft tick), 10ms to 10s; the same on every member";
    ELECTION_TIMEOUT: "election-timeout", "DURATION", Some("1s"), Field("spec.consensus"),
        "Time without a heartbeat from the leader before an election starts, at least 3 heartbeats, at most 60s (a leader whose process \
         exits is replaced sooner)";
    REQUEST_TIMEOUT: "request-timeout", "DURATION", Some("5s"), User,
        "Time before a request times out, at least --election-timeout, at most 10m";
    RAISE_LEVEL_AFTER: "raise-level-after", "DURATION", Some("10m"), User,
        "How long all members must have run a newer version before the cluster's feature level is raised, 0s to 720h; until then a rollback \
         is possible";
    SNAPSHOT_EVERY_BYTES: "snapshot-every-bytes", "BYTES", Some("64MiB"), User,
        "Take a snapshot when the entries since the last one exceed both this size and that snapshot's size, 1MiB to 64GiB";
    WAL_SEGMENT_BYTES: "wal-segment-bytes", "BYTES", Some("64MiB"), User,
        "Size of a WAL segment, a multiple of 4KiB from 1MiB to 1GiB, at least 4 times the largest --max-request-bytes of any member";
    MAX_REQUEST_BYTES: "max-request-bytes", "BYTES", Some("1536KiB"), Field("spec.clients"),
        "Largest client request, 4KiB to 16MiB; the same on every member";
    QUOTA_BYTES: "quota-bytes", "BYTES", Some("0"), Field("spec.consensus"),
        "Storage quota of the keyspace with its history, 32KiB to 64GiB: beyond it only reads, deletes and compactions are served; 0 for \
         2GiB";
    MEMORY_LIMIT: "memory-limit", "BYTES", None, User,
        "Memory that the buffers and the value cache are sized for, at least 128MiB under load; 0 for no limit. Defaults to the limit of the \
         process's cgroup";
    APP_LIMIT_BYTES: "app-limit-bytes", "BYTES", Some("16MiB"), Field("spec.application"),
        "With --listen-app: size limit of the application's command log and, separately, of its saved state, 1MiB to 256MiB; the same on \
         every member. Beyond it commands are refused";
    APP_RAISE_VERSION_AFTER: "app-raise-version-after", "DURATION", Some("1h"), Field("spec.application"),
        "With --listen-app: how long all replicas must have supported a higher application version before it is raised, 0s to 720h, or \
         never; until then a rollback is possible";
    APP_SAVE_AFTER_COMMANDS: "app-save-after-commands", "N", Some("0"), User,
        "With --listen-app, for development: each time an application connects, ask for one save once this many commands are unsaved; 0 \
         turns it off";
    APP_DETECT_DIVERGENCE: "app-detect-divergence", "", Some("true"), User,
        "With --listen-app: compare the application's results and state digests with those of the voters";
    AUTO_COMPACTION_MODE: "auto-compaction-mode", "MODE", Some("periodic"), Field("spec.consensus"),
        "What --auto-compaction-retention counts: periodic for time, revision for revisions";
    AUTO_COMPACTION_RETENTION: "auto-compaction-retention", "TIME|N", Some("1h"), Field("spec.consensus"),
        "History to keep: a duration, 1m to 720h (a bare number is hours), or a number of revisions; 0 keeps all. Compaction runs earlier \
         once 80% of the quota is used or memory is low";
    LOG_LEVEL: "log-level", "LEVEL", Some("info"), Field("spec.sidecar.logLevel"),
        "error, warn, info, debug, trace (the last two for Outrigger's own logs only), or directives such as `info,h2=debug`";
    LOG_FORMAT: "log-format", "FORMAT", Some("text"), Operator,
        "text or json, on standard error";
    WORKER_THREADS: "worker-threads", "N", None, User,
        "Threads that serve requests, 1 to 64; the WAL and the applier have their own [default: 1]";
    EXIT_WITH_STDIN: "exit-with-stdin", "", None, Operator,
        "Stop as on SIGTERM when standard input ends, so that a runner that dies leaves no process behind";
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_variable_is_its_flag_in_capitals() {
        for Setting { flag, variable, .. } in SETTINGS {
            assert_eq!(*variable, format!("OUTRIGGER_{}", flag.to_uppercase().replace('-', "_")));
        }
    }

    #[test]
    fn the_default_addresses_have_the_shared_ports() {
        for (setting, port) in [
            (LISTEN_CLIENT, crate::CLIENT_PORT),
            (LISTEN_PEER, crate::PEER_PORT),
            (LISTEN_HTTP, crate::HTTP_PORT),
        ] {
            assert_eq!(setting.default, Some(format!("[::]:{port}").as_str()));
        }
    }

    #[test]
    fn a_value_is_found_only_under_the_whole_flag() {
        assert_eq!(AUTH_TOKEN.value_in(&AUTH_TOKEN.with("jwt,ttl=5m")), Some("jwt,ttl=5m"));
        assert_eq!(AUTO_TLS.value_in(&AUTO_TLS.switch()), Some(""));
        assert_eq!(AUTH_TOKEN.value_in(&AUTH_TOKEN_TTL.with(5)), None);
        assert_eq!(NAME.value_in("name"), None);
    }
}
