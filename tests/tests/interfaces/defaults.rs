//! The stated defaults of flags, CRD fields and chart values.

use std::fs;

use anyhow::{Result, anyhow, ensure};
use outrigger_server::config::{Config, Layers, RunArgs, SETTINGS};
use serde_json::Value;

use crate::product::{Items, Product, files, json_values};

/// How the help says that a feature is not used by default.
const UNSET: [&str; 6] = ["", "false", "none", "nowhere", "off", "plain"];

/// The items for the default in a flag's help.
pub(crate) fn flag_defaults(flag: &str, help: &str) -> Vec<String> {
    let stated = stated_default(help).unwrap_or_default();
    if !stated.contains(' ') && !UNSET.contains(&stated) {
        return vec![format!("{flag} = {stated}")];
    }
    let mentions = values_in(stated).map(|value| format!("{flag} defaults to ... {value}"));
    mentions.chain([format!("{flag} has no fixed default")]).collect()
}

#[test]
fn crd_defaults_are_kept() -> Result<()> {
    let (product, mut items) = (Product::selected()?, Items::new());
    for path in files(&product.src.join("crds"), &["yaml"])? {
        let crd: Value = serde_yaml::from_str(&fs::read_to_string(path)?)?;
        let text = |value: &Value, pointer| {
            value.pointer(pointer).and_then(Value::as_str).unwrap_or_default().to_owned()
        };
        for version in crd.pointer("/spec/versions").and_then(Value::as_array).into_iter().flatten() {
            let prefix = format!("{}/{} ", text(&crd, "/spec/names/kind"), text(version, "/name"));
            schema_defaults(
                &prefix,
                version.pointer("/schema/openAPIV3Schema").unwrap_or_default(),
                &mut items,
            );
        }
    }
    product.check("crd-defaults", &items)
}

#[test]
fn chart_defaults_are_kept() -> Result<()> {
    let (product, mut items) = (Product::selected()?, Items::new());
    let values = fs::read_to_string(product.src.join("charts/outrigger/values.yaml"))?;
    json_values(".Values", &serde_yaml::from_str(&values)?, &mut items);
    product.check("chart-defaults", &items)
}

/// Clap applies the defaults that it prints, but some of `outrigger run` are only text in the help.
#[test]
fn a_member_uses_the_defaults_that_its_help_states() -> Result<()> {
    // Some settings take effect only together with these.
    let base = [
        ("name", "orders-0"),
        ("data-dir", "data"),
        ("auto-tls", "true"),
        ("peer-tls-dir", "tls"),
        ("peers-dns", "orders-peers"),
        ("dns-server", "127.0.0.1"),
        ("found", "true"),
        ("cluster-size", "1"),
    ];
    let config = |flag: &str, value: &str| {
        let mut args = RunArgs::default();
        for (flag, value) in base.into_iter().chain([(flag, value)]) {
            let setting = SETTINGS.iter().find(|setting| setting.flag == flag);
            args.flags.extend(setting.map(|setting| (setting.flag, value.to_owned())));
        }
        Config::from_layers(&Layers::read(&args, |_| None)?).map_err(|errors| anyhow!("--{flag}: {errors}"))
    };
    let literal = SETTINGS.iter().filter_map(|setting| Some((setting.flag, stated_default(setting.help)?)));
    let literal = literal
        .filter(|(_, value)| !value.contains(' ') && !value.starts_with("--") && !UNSET.contains(value));
    let described = [
        ("advertise-peer", "orders-0:2380"),
        ("advertise-client", "https://orders-0:2379"),
        ("client-plaintext", "none"),
        ("dns-server", "127.0.0.1:53"),
        ("initial-members", "1"),
        ("peers-dns", "orders-peers:2380"),
        ("quota-bytes", "2GiB"),
    ];
    let unset = config("name", "orders-0")?;
    for (flag, value) in literal.chain(described) {
        ensure!(config(flag, value)? == unset, "--{flag} does not default to {value}");
    }
    Ok(())
}

/// Adds the schema's defaults, and the values that a description gives for a default that the operator applies.
fn schema_defaults(path: &str, schema: &Value, items: &mut Items) {
    if let Some(default) = schema.get("default") {
        json_values(&format!("{path} default"), default, items);
    }
    let description = schema.get("description").and_then(Value::as_str).unwrap_or_default();
    if let Some(sentence) = description.split("Defaults to ").nth(1).and_then(|rest| rest.split(". ").next())
    {
        let names = words(sentence).filter(|word| word.starts_with(char::is_uppercase));
        items.extend(values_in(sentence).chain(names).map(|value| format!("{path} defaults to ... {value}")));
    }
    for (name, field) in schema.get("properties").and_then(Value::as_object).into_iter().flatten() {
        schema_defaults(&format!("{path}.{name}"), field, items);
    }
    if let Some(element) = schema.get("items") {
        schema_defaults(&format!("{path}[]"), element, items);
    }
}

/// The text of `[default: TEXT]`, which may contain brackets itself.
fn stated_default(help: &str) -> Option<&str> {
    let (_, rest) = help.split_once("[default: ")?;
    let mut ends = rest.match_indices(']').filter_map(|(end, _)| rest.get(..end));
    Some(ends.find(|text| text.matches('[').count() == text.matches(']').count())?.trim_matches('"'))
}

/// The numbers, flags, paths and names in a description. Its other words may be rephrased.
fn values_in(text: &str) -> impl Iterator<Item = &str> {
    words(text).filter(|word| {
        let is_marked = word.contains(|letter: char| letter.is_ascii_digit() || "$/".contains(letter));
        is_marked || word.starts_with("--") || word.starts_with("NAME") || matches!(*word, "true" | "false")
    })
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split_whitespace()
        .map(|word| word.trim_end_matches([',', ';', '.']).trim_end_matches("'s").trim_matches('`'))
}
