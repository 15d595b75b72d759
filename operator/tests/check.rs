//! `kubectl outrigger check`, run without a kubeconfig.

use std::fs;
use std::io::Write as _;
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};

const GUIDE: &str = include_str!("../../docs/guides/statefulset.md");

#[derive(Debug)]
struct Outcome {
    code: Option<i32>,
    stdout: String,
    stderr: String,
}

impl Outcome {
    fn valid(&self) -> Vec<&str> {
        self.stdout.lines().filter_map(|line| line.strip_suffix(" is valid")).collect()
    }

    fn ensure_refused(&self, parts: &[&str]) -> Result<()> {
        ensure!(
            self.code == Some(1) && parts.iter().all(|part| self.stderr.contains(part)),
            "{parts:?}: {self:?}"
        );
        Ok(())
    }
}

fn run(directory: &Path, arguments: &str, input: &[u8]) -> Result<Outcome> {
    let mut child = Command::new(env!("CARGO_BIN_EXE_kubectl-outrigger"))
        .arg("check")
        .args(arguments.split(' '))
        .env_clear()
        .env("KUBECONFIG", "/dev/null")
        .current_dir(directory)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()?;
    child.stdin.take().context("no standard input")?.write_all(input)?;
    let output = child.wait_with_output()?;
    let (stdout, stderr) = (String::from_utf8(output.stdout)?, String::from_utf8(output.stderr)?);
    Ok(Outcome { code: output.status.code(), stdout, stderr })
}

fn piped(input: &str) -> Result<Outcome> {
    run(Path::new("."), "-f -", input.as_bytes())
}

fn cluster(name: &str, spec: &str) -> String {
    let spec = spec.replacen('{', "{access: {scope: Namespace}, ", 1);
    format!(
        "apiVersion: outrigger.dev/v1alpha1\nkind: RaftCluster\nmetadata: {{name: {name}}}\nspec: {spec}\n"
    )
}

fn object(kind: &str, metadata: &str, spec: &str) -> String {
    format!("---\napiVersion: v1\nkind: {kind}\nmetadata: {metadata}\nspec: {spec}\n")
}

#[test]
fn what_the_api_server_or_the_operator_would_refuse_is_refused_with_its_field() -> Result<()> {
    let port = "{template: {spec: {containers: [{name: app, image: app, ports: [{containerPort: 2380}]}]}}}";
    let schedule = "{backup: {schedule: '0 0 30 2 *', to: {persistentVolumeClaim: {claimName: a}}}}";
    for (spec, field) in [
        (port, "spec.template.spec.containers[0].ports[0].containerPort: ports 2379 to 2382"),
        ("{template: {spec: {hostNetwork: true}}}", "spec.template.spec.hostNetwork"),
        ("{template: {spec: {hostNetwork: yes}}}", "spec.template.spec.hostNetwork"),
        ("{sidecar: {env: [{name: OUTRIGGER_NAME, value: a}]}}", "spec.sidecar.env[0].name"),
        (schedule, "spec.backup.schedule"),
        (
            "{template: {spec: {containers: [{name: app, env: [{name: A, value: 5}]}]}}}",
            "spec.template.spec.containers[0].env[0].value: invalid type: integer `5`, expected a string; quote it",
        ),
        ("{template: {spec: {containers: {name: app}}}}", "spec.template.spec.containers: invalid type: map"),
        ("{replica: 3}", "spec.replica: unknown field"),
        ("{replicas: 2}", "spec.replicas"),
        ("{consensus: {quota: 8Gi}}", "spec.storage.size"),
        ("{leaderService: {name: db-client}}", "spec.leaderService.name"),
    ] {
        let outcome = piped(&format!("{}---\n{}", cluster("db", spec), cluster("other", "{}")))?;
        outcome.ensure_refused(&[&format!("standard input: RaftCluster db: {field}")])?;
        assert_eq!(outcome.valid(), ["standard input: RaftCluster other"]);
    }
    Ok(())
}

#[test]
fn an_unknown_field_of_a_kubernetes_type_gives_a_warning() -> Result<()> {
    let spec = "{template: {spec: {containers: [{name: app, imgae: app}]}}}";
    let outcome = piped(&cluster("db, namspace: shop", spec))?;
    for field in ["metadata.namspace", "spec.template.spec.containers[0].imgae"] {
        assert!(outcome.stderr.contains(&format!("warning: {field}: unknown field")), "{outcome:?}");
    }
    assert_eq!(outcome.code, Some(0));
    piped(&cluster("db, labels: {version: 1}", "{}"))?.ensure_refused(&["metadata.labels.version: "])
}

#[test]
fn a_template_may_have_the_scalars_that_kubectl_accepts() -> Result<()> {
    let spec = "{template: {metadata: {creationTimestamp: null}, spec: {terminationGracePeriodSeconds: 30.0, \
        volumes: [{name: a, secret: {secretName: a, defaultMode: 0400, optional: yes}}], \
        containers: [{name: app, resources: {limits: {cpu: 0.5, memory: 1000000000}}, readinessProbe: {tcpSocket: {port: 80}}}]}}}";
    let outcome = piped(&cluster("db", spec))?;
    assert_eq!((outcome.code, outcome.stderr.as_str()), (Some(0), ""));
    Ok(())
}

#[test]
fn every_form_of_input_that_kubectl_takes_is_read() -> Result<()> {
    let as_json = |name: &str| serde_yaml::from_str::<Value>(&cluster(name, "{}"));
    let (a, b) = (as_json("a")?, as_json("b")?);
    let yaml = format!(
        "---\n{}{}---\n---\n{}",
        cluster("a", "{}"),
        object("Service", "{name: a}", "{}"),
        cluster("b", "{}")
    );
    let utf16 =
        format!("\u{feff}{}", yaml.replace('\n', "\r\n")).encode_utf16().flat_map(u16::to_le_bytes).collect();
    for input in [
        yaml.into_bytes(),
        utf16,
        json!({"apiVersion": "v1", "kind": "List", "items": [a, {"kind": "Secret"}, b]})
            .to_string()
            .into_bytes(),
        // As jq prints several objects.
        format!("{a:#}\n{b:#}\n").replace("  ", "\t").into_bytes(),
        format!("{a}\n---\n{b}\n").into_bytes(),
    ] {
        let outcome = run(Path::new("."), "-f -", &input)?;
        assert_eq!(
            outcome.valid(),
            ["standard input: RaftCluster a", "standard input: RaftCluster b"],
            "{outcome:?}"
        );
        assert_eq!(outcome.code, Some(0));
    }
    Ok(())
}

#[test]
fn files_and_directories_can_be_combined() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let root = directory.path();
    fs::create_dir_all(root.join("all/deeper"))?;
    for (path, name) in
        [("a.txt", "a"), ("all/b.yml", "b"), ("all/deeper/c.yaml", "c"), ("all/ignored.md", "Bad")]
    {
        fs::write(root.join(path), cluster(name, "{}"))?;
    }
    fs::write(root.join("all/empty.yaml"), "# nothing\n")?;
    let expected = ["a.txt: RaftCluster a", "all/b.yml: RaftCluster b", "all/deeper/c.yaml: RaftCluster c"];
    assert_eq!(run(root, "-f a.txt --filename all", b"")?.valid(), expected[..2]);
    assert_eq!(run(root, "-R -f a.txt,all", b"")?.valid(), expected);
    run(root, "-f a.txt -f a.txt", b"")?.ensure_refused(&["metadata.name: it is also defined in a.txt"])?;
    run(root, "-f a.txt -f missing", b"")?.ensure_refused(&["cannot read missing"])?;
    run(root, "-f a.txt -f -", b"")?.ensure_refused(&["standard input is empty"])
}

#[test]
fn input_without_a_readable_cluster_is_an_error() -> Result<()> {
    let good = cluster("a", "{}");
    piped(&object("Service", "{name: a}", "{}"))?.ensure_refused(&["no RaftCluster in standard input"])?;
    piped(&format!("{good}---\nspec: {{\n"))?.ensure_refused(&["standard input: document 2", "line"])?;
    piped(r#"{"kind": "Service", "kind": "RaftCluster"}"#)?.ensure_refused(&["duplicate"])?;
    for kind in ["kind: Raftcluster\n", ""] {
        let mistyped = cluster("b", "{}").replace("kind: RaftCluster\n", kind);
        piped(&format!("{good}---\n{mistyped}"))?.ensure_refused(&["RaftCluster b: kind: "])?;
    }
    Ok(())
}

#[test]
fn the_users_headless_service_must_suit_the_members() -> Result<()> {
    let db = cluster("db", "{serviceName: db, template: {metadata: {labels: {app: db}}}}");
    let with = |spec: &str| piped(&format!("{db}{}", object("Service", "{name: db}", spec)));
    assert_eq!(with("{clusterIP: None, publishNotReadyAddresses: true, selector: {app: db}}")?.code, Some(0));
    with("{clusterIP: None, selector: {app: web}}")?.ensure_refused(&["publishNotReadyAddresses", "app=web"])
}

#[test]
fn a_generated_name_must_be_free_in_the_clusters_namespace() -> Result<()> {
    let db = cluster("db", "{tls: {}, learners: 1, leaderService: {}}");
    let with = |kind: &str, metadata: &str| {
        run(Path::new("."), "-n shop -f -", format!("{db}{}", object(kind, metadata, "{}")).as_bytes())
    };
    for (kind, name) in [
        ("StatefulSet", "db"),
        ("Service", "db-peers"),
        ("Service", "db-leader"),
        ("Service", "db-read"),
        ("Secret", "db-ca"),
        ("ConfigMap", "db-client-ca"),
        ("PodDisruptionBudget", "db-voters"),
    ] {
        with(kind, &format!("{{name: {name}, namespace: shop}}"))?
            .ensure_refused(&[&format!("{kind} {name} in")])?;
    }
    for metadata in [
        "{name: db}",
        "{name: db-ca, namespace: other}",
        "{name: db-ca, labels: {outrigger.dev/cluster: db}}",
    ] {
        assert_eq!(with("Secret", metadata)?.code, Some(0), "{metadata}");
    }
    Ok(())
}

#[test]
fn the_examples_are_valid() -> Result<()> {
    let outcome = run(Path::new("../examples"), "-f orders.yaml", b"")?;
    assert_eq!(
        (outcome.code, outcome.valid()),
        (Some(0), vec!["orders.yaml: RaftCluster orders"]),
        "{outcome:?}"
    );
    Ok(())
}

/// A deserializer that fails with the field names of the struct that is read from it.
struct FieldNames;

impl<'de> serde::Deserializer<'de> for FieldNames {
    type Error = serde::de::value::Error;

    fn deserialize_struct<V: serde::de::Visitor<'de>>(
        self,
        _: &'static str,
        fields: &'static [&'static str],
        _: V,
    ) -> Result<V::Value, Self::Error> {
        Err(serde::de::Error::custom(fields.join(" ")))
    }

    fn deserialize_any<V: serde::de::Visitor<'de>>(self, _: V) -> Result<V::Value, Self::Error> {
        Err(serde::de::Error::custom("not a struct"))
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf option unit unit_struct newtype_struct seq tuple
        tuple_struct map enum identifier ignored_any
    }
}

#[test]
fn the_guide_lists_exactly_the_fields_that_its_conversion_drops() -> Result<()> {
    let all = <k8s_openapi::api::apps::v1::StatefulSetSpec as serde::Deserialize>::deserialize(FieldNames);
    let all = all.err().context("no field names")?.to_string();
    let section = GUIDE
        .split("\n#")
        .find(|section| section.contains("# What the conversion drops"))
        .context("no section")?;
    let kept =
        section.lines().find(|line| line.starts_with("The conversion keeps")).context("no kept fields")?;
    let dropped: Vec<&str> = all.split(' ').filter(|field| !kept.contains(&format!("`{field}`"))).collect();
    let mut listed: Vec<&str> =
        section.lines().filter_map(|row| Some(row.strip_prefix("| `spec.")?.split_once('`')?.0)).collect();
    listed.sort_unstable();
    assert_eq!(listed, dropped);
    Ok(())
}
