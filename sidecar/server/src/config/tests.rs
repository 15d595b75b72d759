//! Precedence, defaults, and every bad value.

use std::collections::BTreeMap;

use clap::{Args, Command, FromArgMatches};

use super::*;

/// Peers on other hosts need certificates.
const TLS: &str = "--peer-tls-dir=/tls";

fn parse(flags: &[&str]) -> RunArgs {
    let command = RunArgs::augment_args(Command::new("run"));
    let matches = command.try_get_matches_from(std::iter::once(&"run").chain(flags)).unwrap();
    RunArgs::from_arg_matches(&matches).unwrap()
}

fn load_with(flags: &[&str], environment: &[(&str, &str)]) -> Result<Config, ConfigErrors> {
    let environment: BTreeMap<&str, &str> = environment.iter().copied().collect();
    let layers = Layers::read(&parse(flags), |name| environment.get(name).map(|value| (*value).to_owned()))?;
    Config::from_layers(&layers)
}

/// Loads the flags together with the required settings.
fn load(flags: &[&str]) -> Result<Config, ConfigErrors> {
    let mut all = vec!["--name", "orders-0", "--data-dir", "/data"];
    all.extend(flags);
    load_with(&all, &[])
}

#[test]
fn the_command_line_is_well_formed() {
    RunArgs::augment_args(Command::new("run")).debug_assert();
}

#[test]
fn the_help_names_every_setting_with_its_variable_and_default() {
    let help = RunArgs::augment_args(Command::new("run")).render_long_help().to_string();
    let flat: String = help.split_whitespace().collect::<Vec<_>>().join(" ");
    for setting in SETTINGS {
        assert!(flat.contains(&format!("--{}", setting.flag)), "{}", setting.flag);
        assert!(flat.contains(&format!("[env: {}]", setting.variable)), "{}", setting.flag);
        if let Some(default) = setting.default {
            assert!(flat.contains(&format!("[default: {default}]")), "{}", setting.flag);
        }
    }
}

#[test]
fn the_defaults_are_those_of_the_table() {
    let config = load(&[]).unwrap();
    assert_eq!(config.name, "orders-0");
    assert_eq!(config.data_dir, PathBuf::from("/data"));
    assert_eq!(config.listen_client.to_string(), "[::]:2379");
    assert_eq!(config.listen_peer.to_string(), "[::]:2380");
    assert_eq!(config.listen_http.to_string(), "[::]:2381");
    assert_eq!(config.advertise_peer, "orders-0:2380");
    assert_eq!(config.advertise_client, "http://orders-0:2379");
    assert_eq!((config.peers_dns.clone(), config.dns_server, config.found), (None, None, None));
    assert_eq!((config.cluster_size, config.election_ticks, config.request_ticks()), (1, 10, 50));
    assert_eq!(config.heartbeat_interval, Duration::from_millis(100));
    assert_eq!((config.snapshot_every_bytes, config.wal_segment_bytes), (64 << 20, 64 << 20));
    assert_eq!((config.max_request_bytes, config.quota_bytes), (1_572_864, 2 << 30));
    assert_eq!(config.retention, Some(Retention::Age(Duration::from_secs(3600))));
    assert_eq!((config.log_level.as_str(), config.log_format), ("info", LogFormat::Text));
    assert!((1..=4).contains(&config.worker_threads) && !config.exit_with_stdin);
}

#[test]
fn a_flag_wins_over_the_environment_and_the_environment_over_the_file() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(
        file.path(),
        "name: from-file\ndata-dir: /file\ncluster-size: 5\nexit-with-stdin: true\nelection-timeout: 2s\ndns-server: ~\n",
    )
    .unwrap();
    let path = file.path().to_str().unwrap();
    let environment = [
        ("OUTRIGGER_NAME", "from-env"),
        ("OUTRIGGER_DATA_DIR", "/env"),
        ("OUTRIGGER_ELECTION_TIMEOUT", ""),
        ("OUTRIGGER_CONFIG", path),
    ];
    let config = load_with(&["--name", "from-flag"], &environment).unwrap();
    assert_eq!(config.name, "from-flag");
    assert_eq!(config.data_dir, PathBuf::from("/env"));
    assert_eq!((config.cluster_size, config.exit_with_stdin), (5, true));
    // An empty variable counts as not set.
    assert_eq!(config.election_ticks, 20);
    assert_eq!(config.dns_server, None);
    // A flag for the file wins over the variable.
    let other = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(other.path(), "cluster-size: 7\n").unwrap();
    let flags = ["--config", other.path().to_str().unwrap()];
    assert_eq!(load_with(&flags, &environment).unwrap().cluster_size, 7);
}

#[test]
fn a_file_saved_by_powershell_is_read() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let text = "\u{feff}name: from-file\r\ndata-dir: /file\r\n";
    std::fs::write(file.path(), text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>()).unwrap();
    assert_eq!(load_with(&["--config", file.path().to_str().unwrap()], &[]).unwrap().name, "from-file");
}

#[test]
fn history_is_kept_by_time_or_by_revisions_as_etcds_flags_say() {
    let kept = |flags: &[&str]| load(flags).map(|config| config.retention);
    let hours = |hours: u64| Some(Retention::Age(Duration::from_secs(hours * 3600)));
    for (flags, expected) in [
        (&["--auto-compaction-retention", "5"][..], hours(5)),
        (&["--auto-compaction-retention", "120m"], hours(2)),
        (&["--auto-compaction-retention", "0"], None),
        (&["--auto-compaction-mode", "revision", "--auto-compaction-retention", "0"], None),
        (
            &["--auto-compaction-mode", "revision", "--auto-compaction-retention", "5"],
            Some(Retention::Revisions(5)),
        ),
    ] {
        assert_eq!(kept(flags).unwrap(), expected, "{flags:?}");
    }
    for (flags, says) in [
        (
            &["--auto-compaction-mode", "revision"][..],
            "--auto-compaction-retention \"1h\" (from the default): it is not a number of revisions",
        ),
        (&["--auto-compaction-mode", "daily"], "write periodic or revision"),
        (&["--auto-compaction-retention", "30s"], "1m to 720h, or 0 for all"),
        (
            &["--auto-compaction-mode", "revision", "--auto-compaction-retention", "1h"],
            "as 10000, or 0 for all",
        ),
    ] {
        let error = kept(flags).unwrap_err().to_string();
        assert!(error.contains(says), "{flags:?}: {error}");
    }
}

#[test]
fn only_a_founding_begins_with_a_snapshot() {
    let config = load(&["--found", "--restore-from", "/b.db"]).unwrap();
    assert_eq!(config.restore, Some(("/b.db".into(), None)));
    let error = load(&["--found", "--restore-revision-bump", "7"]).unwrap_err().to_string();
    assert!(error.contains("add --restore-from"), "{error}");
    let variable = [("OUTRIGGER_RESTORE_FROM", "")];
    let error =
        load_with(&["--name", "a", "--data-dir", "/d", "--found"], &variable).unwrap_err().to_string();
    assert!(error.contains("it is empty"), "{error}");
    let error = load(&["--restore-from", "/b.db"]).unwrap_err().to_string();
    assert!(error.contains("add --found"), "{error}");
    let error = load(&["--found", "--restore-from", "/b.db", "--restore-revision-bump", "0"])
        .unwrap_err()
        .to_string();
    assert!(error.contains("1 to 1099511627776"), "{error}");
}

#[test]
fn excluded_prefixes_are_repeatable_and_keep_their_commas() {
    let restore = |flags: &[&str]| load(&[&["--found", "--restore-from", "/b.db"], flags].concat());
    let flags =
        ["--restore-exclude-prefix", "/a,b", "--restore-exclude-prefix= c", "--restore-exclude-leased-keys"];
    let exclusions = restore(&flags).unwrap().restore_exclusions;
    assert!(exclusions.leased_keys);
    assert_eq!(exclusions.prefixes, ["/a,b", " c"]);
    let file = tempfile::NamedTempFile::new().unwrap();
    for (list, expected) in [("['/a,b', ' c']", exclusions.prefixes), ("[]", Vec::new())] {
        std::fs::write(file.path(), format!("restore-exclude-prefix: {list}")).unwrap();
        let config = restore(&["--config", file.path().to_str().unwrap()]).unwrap();
        assert_eq!(config.restore_exclusions.prefixes, expected);
    }
    let error = restore(&["--restore-exclude-prefix="]).unwrap_err().to_string();
    assert!(error.contains("every key"), "{error}");
    let error = load(&["--found", "--restore-exclude-leased-keys"]).unwrap_err().to_string();
    assert!(error.contains("add --restore-from"), "{error}");
}

#[test]
fn addresses_are_derived_from_each_other() {
    let config = load(&["--listen-peer", "127.0.1.1:7380", "--listen-client", "127.0.1.1:7379"]).unwrap();
    assert_eq!(config.advertise_peer, "127.0.1.1:7380");
    assert_eq!(config.advertise_client, "http://127.0.1.1:7379");
    let config =
        load(&["--advertise-peer", "orders-0.peers:2380", "--peers-dns", "peers.local", TLS]).unwrap();
    assert_eq!(config.advertise_client, "http://orders-0.peers:2379");
    assert_eq!(config.peers_dns, Some(PeersDns { name: "peers.local".into(), port: 2380 }));
    let config = load(&["--peers-dns", "peers.local:9", "--dns-server", "127.0.0.1:5353", TLS]).unwrap();
    assert_eq!(config.peers_dns.unwrap().port, 9);
    assert_eq!(config.dns_server.unwrap().to_string(), "127.0.0.1:5353");
    assert_eq!(load(&["--dns-server", "10.0.0.10"]).unwrap().dns_server.unwrap().port(), 53);
    let config = load(&["--listen-peer", "[::1]:2380"]).unwrap();
    assert_eq!(config.advertise_peer, "[::1]:2380");
}

#[test]
fn certificates_are_tls_crt_unless_another_name_is_given() {
    assert_eq!(load(&[]).unwrap().peer_tls, None);
    let source = load(&["--peer-tls-dir", "/tls"]).unwrap().peer_tls.unwrap();
    assert_eq!((source.directory, source.name.as_str()), (PathBuf::from("/tls"), "tls"));
    let flags = ["--name", "orders-0", "--data-dir", "/data"];
    let environment = [("OUTRIGGER_PEER_TLS_DIR", "/tls"), ("OUTRIGGER_PEER_TLS_NAME", "orders-0")];
    let source = load_with(&flags, &environment).unwrap().peer_tls.unwrap();
    assert_eq!((source.directory, source.name.as_str()), (PathBuf::from("/tls"), "orders-0"));
}

#[test]
fn a_bootstrap_with_peers_needs_the_clusters_size() {
    for peers in ["--peers=a,b,c", "--peers-dns=orders"] {
        let error = load(&["--found", peers, TLS]).unwrap_err().to_string();
        assert!(error.contains("add --cluster-size"), "{error}");
        assert_eq!(load(&["--found", peers, TLS, "--cluster-size=1"]).unwrap().found, Some(1));
        assert_eq!(load(&["--found", peers, TLS, "--initial-members=3"]).unwrap().found, Some(3));
    }
    assert_eq!(load(&["--found", "--peers=a", TLS]).unwrap().found, Some(1));
}

#[test]
fn founding_by_hand_waits_for_the_members_that_it_is_told() {
    assert_eq!(load(&["--found", "--initial-members", "3"]).unwrap().found, Some(3));
    assert_eq!(load(&["--found", "--cluster-size", "5"]).unwrap().found, Some(5));
    assert_eq!(load(&["--found=false"]).unwrap().found, None);
}

#[test]
fn every_bad_value_is_named_with_its_flag_its_source_and_a_fix() {
    let table: &[(&[&str], &str, &str)] = &[
        (&["--name", "Orders_0!"], "--name \"Orders_0!\"", "write a DNS name"),
        (&["--name", ""], "--name \"\"", "1 to 253"),
        (&["--data-dir", ""], "--data-dir \"\"", "write a path"),
        (&["--listen-client", "localhost:2379"], "--listen-client \"localhost:2379\"", "write IP:PORT"),
        (&["--listen-client", "0.0.0.0:0"], "port 0", "write IP:PORT"),
        (&["--listen-peer", "0.0.0.0"], "--listen-peer \"0.0.0.0\"", "write IP:PORT"),
        (&["--listen-http", "0.0.0.0:70000"], "--listen-http", "write IP:PORT"),
        (&["--listen-peer", "0.0.0.0:2379"], "its port is --listen-client's", "its own port"),
        (&["--listen-http", "127.0.0.1:2380"], "its port is --listen-peer's", "its own port"),
        (&["--listen-app", "0.0.0.0:2382"], "anyone who can reach this port", "write a loopback address"),
        (&["--listen-app", "127.0.0.1:2379"], "its port is --listen-client's", "its own port"),
        (&["--app-limit-bytes", "1KiB"], "it is out of range", "1MiB to 256MiB"),
        (&["--advertise-peer", "orders-0"], "it has no port", "write HOST:PORT"),
        (&["--advertise-peer", "0.0.0.0:2380"], "0.0.0.0 is not a reachable address", "write HOST:PORT"),
        (&["--advertise-peer", "[::ffff:0.0.0.0]:2380"], "is not a reachable address", "write HOST:PORT"),
        (&["--advertise-peer", "fd00::5:2380"], "needs brackets: [fd00::5]:2380", "write HOST:PORT"),
        (&["--advertise-peer", "fd00::5"], "needs brackets: [fd00::5]:PORT", "write HOST:PORT"),
        (&["--advertise-peer", "[fd00::5]"], "it has no port", "write HOST:PORT"),
        (
            &["--advertise-client", "http://fd00::5:2379"],
            "needs brackets: [fd00::5]:2379",
            "write http://HOST:PORT",
        ),
        (&["--advertise-peer", "-x:2380"], "is not a valid DNS label", "write HOST:PORT"),
        (&["--advertise-peer", "orders-0:x"], "invalid port \"x\": expected 1-65535", "write HOST:PORT"),
        (&["--advertise-client", "orders-0:2379"], "it has no scheme", "write http://HOST:PORT"),
        (&["--advertise-client", "ftp://a:1"], "neither http nor https", "write http://HOST:PORT"),
        (&["--advertise-client", "http://a"], "it has no port", "write http://HOST:PORT"),
        (&["--peers-dns", "a..b"], "its label \"\" is not a valid DNS label", "write NAME or NAME:PORT"),
        (&["--peers-dns", "10.0.0.1:0"], "port 0", "write NAME or NAME:PORT"),
        (&["--dns-server", "dns.local"], "it is not an IP address", "write IP or IP:PORT"),
        (&["--cluster-size", "0"], "--cluster-size \"0\"", "1 to 99"),
        (&["--cluster-size", "three"], "it is not a whole number", "write digits alone"),
        (&["--found=perhaps"], "neither true nor false", "write true or false"),
        (&["--found", "--initial-members", "100"], "--initial-members \"100\"", "1 to 99"),
        (&["--initial-members", "3"], "without --found", "add --found"),
        (&["--heartbeat-interval", "100"], "it has no unit", "as 100ms"),
        (&["--heartbeat-interval", "5ms"], "out of range", "10ms to 10s"),
        (&["--heartbeat-interval", "1d"], "its unit \"d\" is not known", "as 100ms"),
        (&["--heartbeat-interval", "..ms"], "it is not a duration", "as 100ms"),
        (&["--election-timeout", "200ms"], "out of range", "at least 3 times --heartbeat-interval (300 ms)"),
        (&["--election-timeout", "61s"], "out of range", "at most 60s"),
        (&["--request-timeout", "500ms"], "out of range", "at least --election-timeout (1000 ms)"),
        (&["--snapshot-every-bytes", "10"], "out of range", "1MiB to 64GiB"),
        (&["--snapshot-every-bytes", "1TB"], "its unit \"TB\" is not known", "as 64MiB"),
        (&["--memory-limit", "-1"], "it is not a size in bytes", "as 64MiB"),
        (&["--memory-limit", "abc"], "it is not a size in bytes", "as 64MiB"),
        (&["--request-timeout", "soon"], "it is not a duration", "as 100ms"),
        (&["--wal-segment-bytes", "1000001"], "not a multiple of 4KiB", "whole MiB"),
        (
            &["--wal-segment-bytes", "4MiB"],
            "--wal-segment-bytes \"4MiB\" (from the command line): a segment holds at least 4 requests, and \
             --max-request-bytes is 1572864 bytes",
            "write at least 6291456 bytes here, or at most 1048576 there",
        ),
        (&["--wal-segment-bytes", "2GiB"], "out of range", "1MiB to 1GiB"),
        (&["--quota-bytes", "31KiB"], "--quota-bytes \"31KiB\"", "write 32KiB to 64GiB, or 0 for 2GiB"),
        (&["--quota-bytes", "-1"], "--quota-bytes", "as 64MiB"),
        (&["--wal-segment-bytes", "99999999999GiB"], "does not fit in 64 bits", "as 64MiB"),
        (&["--max-request-bytes", "17MiB"], "out of range", "4KiB to 16MiB"),
        (&["--max-request-bytes", "-1"], "--max-request-bytes", "as 64MiB"),
        (&["--log-level", "info,=="], "--log-level", "write error, warn"),
        (&["--log-format", "xml"], "unknown log format", "write text or json"),
        (&["--worker-threads", "0"], "out of range", "1 to 64"),
        (&["--exit-with-stdin=2"], "neither true nor false", "write true or false"),
    ];
    each_is_named(table);
}

#[test]
fn bad_values_about_certificates_are_named_too() {
    each_is_named(&[
        (&["--peer-tls-dir", ""], "--peer-tls-dir \"\"", "write a path"),
        (&["--peer-tls-dir", "/tls", "--peer-tls-name", "a/b"], "--peer-tls-name \"a/b\"", "without .crt"),
        (&["--peer-tls-name", "a"], "without --peer-tls-dir", "add --peer-tls-dir"),
    ]);
}

/// Each of the flags is refused with this problem and this fix.
fn each_is_named(table: &[(&[&str], &str, &str)]) {
    for (flags, problem, fix) in table {
        let mut all: Vec<String> = flags.iter().map(|flag| (*flag).to_owned()).collect();
        // A value that begins with a dash is bound to its flag.
        if let [flag, value] = flags
            && value.starts_with('-')
        {
            all = vec![format!("{flag}={value}")];
        }
        for (flag, value) in [("--name", "orders-0"), ("--data-dir", "/data")] {
            if !flags.contains(&flag) {
                all.extend([flag.to_owned(), value.to_owned()]);
            }
        }
        let all: Vec<&str> = all.iter().map(String::as_str).collect();
        let errors = load_with(&all, &[]).expect_err(&format!("{flags:?} was accepted")).to_string();
        assert!(errors.contains(problem), "{flags:?}: {errors}");
        assert!(errors.contains(fix), "{flags:?}: {errors}");
        assert!(errors.contains("(from the command line)"), "{flags:?}: {errors}");
    }
}

#[test]
fn the_quota_is_read_from_everywhere_and_zero_means_the_default() {
    assert_eq!(load(&["--quota-bytes", "512Mi"]).unwrap().quota_bytes, 512 << 20);
    assert_eq!(load(&["--quota-bytes", "0"]).unwrap().quota_bytes, 2 << 30);
    let flags = ["--name", "orders-0", "--data-dir", "/data"];
    assert_eq!(load_with(&flags, &[("OUTRIGGER_QUOTA_BYTES", "32KiB")]).unwrap().quota_bytes, 32 << 10);
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), "quota-bytes: 1073741824\n").unwrap();
    assert_eq!(load(&["--config", file.path().to_str().unwrap()]).unwrap().quota_bytes, 1 << 30);
}

#[test]
fn all_errors_are_told_at_once_with_their_sources() {
    let errors = load_with(&["--cluster-size", "0"], &[("OUTRIGGER_LOG_FORMAT", "xml")]).unwrap_err();
    let text = errors.to_string();
    assert_eq!(errors.0.len(), 4, "{text}");
    for part in [
        "--name is not given: set the flag, OUTRIGGER_NAME, or `name:` in the file",
        "--data-dir is not given",
        "--cluster-size \"0\" (from the command line)",
        "--log-format \"xml\" (from $OUTRIGGER_LOG_FORMAT)",
    ] {
        assert!(text.contains(part), "{part} is missing from:\n{text}");
    }
}

#[test]
fn a_bad_file_is_named_with_the_key_that_was_meant() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let path = file.path().to_str().unwrap().to_owned();
    let table = [
        ("listen-cleint: 0.0.0.0:1\n", "`listen-cleint` is not a setting; the nearest is `listen-client`"),
        ("- name\n", "it is not a map of settings"),
        ("name: [a]\n", "`name` is a list or a map"),
        ("cors: [[a]]\n", "`cors` is a list or a map"),
        ("client-transport-security: {auto-tls: true}\n", "belong at the top level"),
        ("1: a\n", "is not a text"),
        ("name: 'a\n", "--config"),
    ];
    for (text, problem) in table {
        std::fs::write(&path, text).unwrap();
        let errors = load(&["--config", &path]).unwrap_err().to_string();
        assert!(errors.contains(problem) && errors.contains(&path), "{text:?}: {errors}");
    }
    std::fs::write(&path, "").unwrap();
    assert!(load(&["--config", &path]).is_ok());
    std::fs::write(&path, "cluster-size: 0\n").unwrap();
    let errors = load(&["--config", &path]).unwrap_err().to_string();
    assert!(errors.contains(&format!("(from {path})")), "{errors}");
    let errors = load(&["--config", "/nowhere/outrigger.yaml"]).unwrap_err().to_string();
    assert!(errors.contains("/nowhere/outrigger.yaml") && errors.contains("No such file"), "{errors}");
}

#[test]
fn lists_and_switches_may_be_written_as_for_etcd() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let suites = "- TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256\n- TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384\n";
    std::fs::write(&file, format!("cors: []\ncipher-suites:\n{suites}")).unwrap();
    let config = load(&["--config", file.path().to_str().unwrap(), "--auto-tls=True"]).unwrap();
    assert_eq!(config.client_tls.unwrap().protocols.suites.unwrap().len(), 2);
}

#[test]
fn listed_peers_get_the_default_port_and_exclude_a_dns_name() {
    let config = load(&["--peers", "b:9, 10.0.0.1,[fd00::5],10.0.0.1:2380", TLS]).unwrap();
    assert_eq!(config.peers, ["10.0.0.1:2380", "[fd00::5]:2380", "b:9"]);
    let error = |flags: &[&str]| load(flags).unwrap_err().to_string();
    assert!(error(&["--peers", "a,b:0"]).contains("\"b:0\" is invalid"));
    assert!(error(&["--peers", "a,,b"]).contains("\"\" is invalid"));
    assert!(error(&["--peers", "a", "--peers-dns", "b"]).contains("together with --peers-dns"));
}

#[test]
fn the_audit_log_needs_an_output_and_keeps_prefixes_as_they_are() {
    assert_eq!(load(&[]).unwrap().audit, None);
    let flags = ["--audit-log=STDOUT", "--audit-write-prefix=/a,b ", "--audit-write-prefix="];
    let audit = load(&flags).unwrap().audit.unwrap();
    assert_eq!(
        (audit.target, audit.write_prefixes),
        (crate::audit::Target::Stdout, vec!["/a,b ".into(), "".into()])
    );
    for (flags, expected) in [
        (&["--audit-log=true"][..], "write stdout"),
        (&["--audit-write-prefix=a"], "add --audit-log"),
        (&["--audit-write-prefix=a"; 65], "at most 64"),
    ] {
        let error = load(flags).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn a_mistyped_time_for_raising_the_version_is_told_about_never() {
    let error = load(&["--app-raise-version-after=nevr"]).unwrap_err().to_string();
    assert!(error.contains("or never"), "{error}");
}
