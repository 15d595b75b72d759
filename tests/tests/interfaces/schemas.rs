//! Declared interfaces: CRD fields, chart values, protobuf definitions, conditions, Events, metric names and alerts.

use std::process::Command;
use std::{env, fs};

use anyhow::{Context, Result, ensure};
use outrigger_resources::crd::conditions::Reason;
use outrigger_resources::crd::events::EventReason;
use prost_reflect::{DescriptorPool, MessageDescriptor};
use serde_json::Value;

use crate::product::{Items, Product, files, literals};

#[test]
fn crd_fields_are_kept() -> Result<()> {
    let (product, mut items) = (Product::selected()?, Items::new());
    for path in files(&product.src.join("crds"), &["yaml"])? {
        let crd: Value = serde_yaml::from_str(&fs::read_to_string(path)?)?;
        let kind = text(&crd["spec"]["names"]["kind"]);
        let names = list(&crd, "/metadata/name").iter().chain(list(&crd, "/spec/names/shortNames"));
        items.extend(names.map(|name| format!("{kind} name {}", text(name))));
        for version in list(&crd, "/spec/versions").iter().filter(|version| version["served"] == true) {
            let prefix = format!("{kind}/{} ", text(&version["name"]));
            let subresources = version["subresources"].as_object().into_iter().flatten();
            items.extend(subresources.map(|(name, _)| format!("{prefix}subresource {name}")));
            schema_fields(&prefix, &version["schema"]["openAPIV3Schema"], &crd, &mut items);
        }
    }
    product.check("crd", &items)
}

#[test]
fn chart_values_are_kept() -> Result<()> {
    let (product, mut items) = (Product::selected()?, Items::new());
    let schema = serde_json::from_slice(&fs::read(product.src.join("charts/outrigger/values.schema.json"))?)?;
    schema_fields(".Values", &schema, &schema, &mut items);
    product.check("chart", &items)
}

#[test]
fn protobuf_methods_and_fields_are_kept() -> Result<()> {
    let (product, mut items) = (Product::selected()?, Items::new());
    let directory = product.src.join("sidecar/proto/proto").canonicalize()?;
    let compiled = Command::new(env::var_os("PROTOC").unwrap_or_else(|| "protoc".into()))
        .args(["--include_imports", "--descriptor_set_out=/dev/stdout", "-I"])
        .arg(&directory)
        .args(files(&directory, &["proto"])?)
        .output()
        .context("running protoc")?;
    ensure!(compiled.status.success(), "{}", String::from_utf8_lossy(&compiled.stderr));
    let pool = DescriptorPool::decode(compiled.stdout.as_slice())?;
    let payload = |message: MessageDescriptor, streams| {
        format!("{}{}", if streams { "stream " } else { "" }, message.full_name())
    };
    for service in pool.services() {
        for method in service.methods() {
            let request = payload(method.input(), method.is_client_streaming());
            let response = payload(method.output(), method.is_server_streaming());
            items.insert(format!("{}({request}) returns ({response})", method.full_name()));
        }
    }
    for message in pool.all_messages() {
        for field in message.fields() {
            let label = if field.is_list() { "repeated " } else { "" };
            items.insert(format!("{} = {}: {label}{:?}", field.full_name(), field.number(), field.kind()));
        }
    }
    for kind in pool.all_enums() {
        items.extend(
            kind.values().map(|value| format!("{}.{} = {}", kind.full_name(), value.name(), value.number())),
        );
    }
    product.check("proto", &items)
}

/// No short run reaches every condition, so they are read from the reference page, from `Reason` and from the source.
#[test]
fn condition_types_and_reasons_are_kept() -> Result<()> {
    let (product, mut items) = (Product::selected()?, Items::new());
    let mut add = |kind: &str, word: &str| {
        if word.starts_with(char::is_uppercase) && word.chars().all(char::is_alphanumeric) {
            items.insert(format!("{kind} {word}"));
        }
    };
    let is_one_crate = product.predates("operator/resources");
    let crd = product.src.join(if is_one_crate { "operator/src/crd" } else { "operator/resources/src/crd" });
    let types = fs::read_to_string(crd.join("conditions.rs"))?;
    literals(&types, ": &str =").for_each(|word| add("type", word));
    for (kind, heading) in [("type", "Condition"), ("reason", "Reason"), ("event", "Event")] {
        let rows = product.reference_rows("conditions.md", heading)?;
        rows.iter().filter_map(|row| row.first()).for_each(|word| add(kind, word));
    }
    // A release is not linked into this test. After 0.2.0, its reference page has every `Reason`.
    if product.recording.is_none() {
        Reason::names().for_each(|word| add("reason", word));
        EventReason::names().for_each(|word| add("event", word));
        return product.check("conditions", &items);
    }
    let source = product.sources("operator")?.concat();
    events_in_source(&source).iter().for_each(|word| add("event", word));
    if is_one_crate {
        reasons_in_source(&product, &source)?.iter().for_each(|word| add("reason", word));
    }
    product.check("conditions", &items)
}

/// The Events of a release up to 0.3.0, which has them as string literals.
fn events_in_source(source: &str) -> Vec<String> {
    let mut events = Vec::new();
    // The Events of an operation are its name with the suffix `Begun` or `Ended`.
    for arms in source.split("(kind: OperationType) -> &'static str {").skip(1) {
        let names = literals(arms.split('}').next().unwrap_or_default(), "=>");
        events.extend(names.map(|name| format!("{name}Begun")));
    }
    for prefix in ["Note::normal(", "Note::warning("] {
        events.extend(literals(source, prefix).map(str::to_owned));
    }
    events
}

/// The reasons of a release up to 0.2.0, which has them as string literals and as the variants of `Wait`.
fn reasons_in_source(product: &Product, source: &str) -> Result<Vec<String>> {
    let mut reasons = Vec::new();
    for prefix in ["Verdict::yes(", "Verdict::no("] {
        reasons.extend(literals(source, prefix).map(str::to_owned));
    }
    let status = product.sources("operator/src/cluster")?.concat();
    for arms in status.split("let reason = match").skip(1).filter_map(|rest| rest.split("};").next()) {
        reasons.extend(literals(arms, "=>").map(str::to_owned));
    }
    let (_, rest) = source.split_once("pub enum Wait {").context("no enum Wait")?;
    let lines = rest.lines().take_while(|line| *line != "}");
    let variants = lines.filter_map(|line| line.strip_prefix("    ")?.split([' ', ',', '(']).next());
    reasons.extend(variants.map(str::to_owned));
    Ok(reasons)
}

/// A scrape omits the metrics that have no sample yet. The reference page lists all.
#[test]
fn metric_names_and_types_are_kept() -> Result<()> {
    let product = Product::selected()?;
    if product.predates("docs/reference/metrics.md") {
        return Ok(());
    }
    let rows = product.reference_rows("metrics.md", "Metric")?;
    product.check("metric-names", &rows.iter().filter_map(|row| Some(row.get(..2)?.join(" "))).collect())
}

#[test]
fn alert_names_are_kept() -> Result<()> {
    let (product, path) = (Product::selected()?, "charts/outrigger/alerts.yaml");
    if product.predates(path) {
        return Ok(());
    }
    let rules = fs::read_to_string(product.src.join(path))?;
    let names = rules.lines().filter_map(|line| line.trim().strip_prefix("- alert: "));
    product.check("alerts", &names.map(str::to_owned).collect())
}

/// Adds the fields of a JSON schema with their types and enum values. References are resolved in `document`.
pub(crate) fn schema_fields(path: &str, schema: &Value, document: &Value, items: &mut Items) {
    let name = path.trim_end();
    items.insert(name.to_owned());
    items.extend(list(schema, "/type").iter().map(|kind| format!("{name}: {}", text(kind))));
    if schema.get("x-kubernetes-int-or-string").is_some() {
        items.extend(["integer", "string"].map(|kind| format!("{name}: {kind}")));
    }
    if schema.get("x-kubernetes-preserve-unknown-fields").is_some() && schema.get("type").is_none() {
        items.extend(["integer", "number", "string"].map(|kind| format!("{name}: {kind}")));
    }
    items.extend(list(schema, "/enum").iter().map(|value| format!("{name} = {value}")));
    for (name, field) in schema.get("properties").and_then(Value::as_object).into_iter().flatten() {
        schema_fields(&format!("{path}.{name}"), field, document, items);
    }
    for (pointer, suffix) in
        [("/items", "[]"), ("/additionalProperties", ".*"), ("/allOf", ""), ("/anyOf", ""), ("/oneOf", "")]
    {
        for nested in list(schema, pointer).iter().filter(|nested| nested.is_object()) {
            schema_fields(&format!("{path}{suffix}"), nested, document, items);
        }
    }
    if let Some(target) = schema.get("$ref").and_then(|to| document.pointer(text(to).strip_prefix('#')?)) {
        schema_fields(path, target, document, items);
    }
}

/// The elements of the array at `pointer`, or the single value there.
fn list<'a>(value: &'a Value, pointer: &str) -> &'a [Value] {
    match value.pointer(pointer) {
        Some(Value::Array(elements)) => elements,
        Some(single) => std::slice::from_ref(single),
        None => &[],
    }
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}
