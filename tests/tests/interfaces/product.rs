//! The build under test, and its comparison with the recorded releases.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Output;
use std::{env, fs};

use anyhow::{Context, Result, ensure};
use outrigger_tests::binaries;
use outrigger_tests::cluster::STEP;
use serde_json::Value;
use tokio::process::Command;

pub(crate) type Items = BTreeSet<String>;

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");
pub(crate) const RELEASES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/releases");

/// The sources and binaries of one build.
pub(crate) struct Product {
    pub(crate) src: PathBuf,
    pub(crate) bin: PathBuf,
    /// The commit that is being recorded; `None` for the current build.
    pub(crate) recording: Option<String>,
}

impl Product {
    pub(crate) fn current() -> Result<Self> {
        Ok(Self { src: ROOT.into(), bin: binaries::outrigger()?.with_file_name(""), recording: None })
    }

    /// The release that `OUTRIGGER_RECORD` names, or else the current build.
    pub(crate) fn selected() -> Result<Self> {
        let Ok(commit) = env::var("OUTRIGGER_RECORD") else { return Self::current() };
        let release = binaries::release(&commit)?;
        Ok(Self { src: release.join("src"), bin: release.join("bin"), recording: Some(commit) })
    }

    /// The directory of the release that is being recorded.
    pub(crate) fn recording_directory(&self) -> Option<PathBuf> {
        self.recording.as_ref().map(|commit| Path::new(RELEASES).join(commit))
    }

    /// Whether a release that is being recorded predates this file or directory of the source.
    pub(crate) fn predates(&self, path: &str) -> bool {
        self.recording.is_some() && !self.src.join(path).exists()
    }

    pub(crate) fn has(&self, program: &str) -> bool {
        self.bin.join(program).is_file()
    }

    /// Whether the command exists. Older releases lack some.
    pub(crate) async fn has_command(&self, command: &str) -> Result<bool> {
        Ok(self.run(&format!("{command} -h")).await?.status.success())
    }

    /// Runs a command line, split at spaces, with an empty environment.
    pub(crate) async fn run(&self, line: &str) -> Result<Output> {
        let mut words = line.split_whitespace();
        let mut command = Command::new(self.bin.join(words.next().context("empty command line")?));
        let output = command.args(words).env_clear().kill_on_drop(true).output();
        let context = || format!("running `{line}`");
        tokio::time::timeout(STEP, output).await.with_context(context)?.with_context(context)
    }

    /// The standard output of a command line that must succeed.
    pub(crate) async fn stdout(&self, line: &str) -> Result<String> {
        let output = self.run(line).await?;
        ensure!(output.status.success(), "`{line}` failed: {}", String::from_utf8_lossy(&output.stderr));
        Ok(String::from_utf8(output.stdout)?)
    }

    pub(crate) async fn json(&self, line: &str) -> Result<Value> {
        Ok(serde_json::from_str(&self.stdout(&format!("{line} -o json")).await?)?)
    }

    /// The Rust files below `directory`, without their tests.
    pub(crate) fn sources(&self, directory: &str) -> Result<Vec<String>> {
        let mut sources = Vec::new();
        for path in files(&self.src.join(directory), &["rs"])? {
            if !path.strip_prefix(&self.src)?.to_string_lossy().contains("tests") {
                let text = fs::read_to_string(path)?;
                sources.extend(text.split("#[cfg(test)]\nmod tests {").next().map(str::to_owned));
            }
        }
        Ok(sources)
    }

    /// The rows of the tables on a reference page that have `heading` over their first column.
    ///
    /// The test `documents` keeps these tables equal to the source. Releases without the page have no rows.
    pub(crate) fn reference_rows(&self, page: &str, heading: &str) -> Result<Vec<Vec<String>>> {
        let page = format!("docs/reference/{page}");
        if self.predates(&page) {
            return Ok(Vec::new());
        }
        let text = fs::read_to_string(self.src.join(&page)).context(page)?;
        let tables = text.split("\n\n").filter(|block| block.starts_with(&format!("| {heading} |")));
        let cells =
            |row: &str| row.split('|').skip(1).map(|cell| cell.trim_matches([' ', '`']).to_owned()).collect();
        Ok(tables.flat_map(|table| table.lines().skip(2)).map(cells).collect())
    }

    /// Fails if `found` lacks an item of any release's `KIND.txt`. When recording, writes that file instead.
    pub(crate) fn check(&self, kind: &str, found: &Items) -> Result<()> {
        if let Some(commit) = &self.recording {
            ensure!(!found.is_empty(), "{commit} has no {kind} to record");
            let directory = Path::new(RELEASES).join(commit).join("interfaces");
            fs::create_dir_all(&directory)?;
            let text: String = found.iter().flat_map(|item| [item, "\n"]).collect();
            return Ok(fs::write(directory.join(format!("{kind}.txt")), text)?);
        }
        let (released, superseded) = (recorded(kind)?, recorded("superseded")?);
        ensure!(!released.is_empty(), "no release has interfaces/{kind}.txt");
        let missing = released.difference(&superseded).filter(|(_, item)| !found.contains(item));
        let missing: Vec<_> = missing.map(|(commit, item)| format!("  {commit}: {item}")).collect();
        let missing = missing.join("\n");
        ensure!(missing.is_empty(), "released items of {kind}.txt are missing or changed:\n{missing}");
        Ok(())
    }
}

/// The commit and the item of each line in every release's `KIND.txt`.
pub(crate) fn recorded(kind: &str) -> Result<BTreeSet<(String, String)>> {
    let mut items = BTreeSet::new();
    for release in fs::read_dir(RELEASES)? {
        let release = release?;
        let path = release.path().join(format!("interfaces/{kind}.txt"));
        if path.is_file() {
            let commit = release.file_name().to_string_lossy().into_owned();
            items.extend(fs::read_to_string(path)?.lines().map(|item| (commit.clone(), item.to_owned())));
        }
    }
    Ok(items)
}

/// All files below `directory` that have one of the extensions.
pub(crate) fn files(directory: &Path, extensions: &[&str]) -> Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(directory).with_context(|| format!("reading {}", directory.display()))? {
        let path = entry?.path();
        if path.is_dir() {
            found.extend(files(&path, extensions)?);
        } else if extensions.iter().any(|wanted| path.extension() == Some(wanted.as_ref())) {
            found.push(path);
        }
    }
    Ok(found)
}

/// The string literals that directly follow `prefix` in Rust source.
pub(crate) fn literals<'a>(source: &'a str, prefix: &'a str) -> impl Iterator<Item = &'a str> {
    source.split(prefix).skip(1).filter_map(|rest| rest.trim_start().strip_prefix('"')?.split('"').next())
}

/// Adds the path of each field of a JSON document, and its type unless it is null.
pub(crate) fn json_fields(path: &str, value: &Value, items: &mut Items) {
    items.insert(path.trim_end().to_owned());
    let kind = match value {
        Value::Null => return,
        Value::Bool(_) => "boolean",
        Value::Number(_) => "number",
        Value::String(text) if path.ends_with(".role") || path.ends_with(".phase") => &format!("{text:?}"),
        Value::String(_) => "string",
        Value::Array(elements) => {
            elements.iter().for_each(|element| json_fields(&format!("{path}[]"), element, items));
            "array"
        }
        Value::Object(fields) => {
            fields.iter().for_each(|(name, field)| json_fields(&format!("{path}.{name}"), field, items));
            "object"
        }
    };
    items.insert(format!("{}: {kind}", path.trim_end()));
}

/// Adds `PATH = VALUE` for each value of a JSON document, apart from non-empty objects and arrays of named objects, which it descends into.
pub(crate) fn json_values(path: &str, value: &Value, items: &mut Items) {
    let named = |element: &Value| element.get("name")?.as_str().map(|name| format!("{path}[{name}]"));
    if let Some(fields) = value.as_object().filter(|fields| !fields.is_empty()) {
        fields.iter().for_each(|(name, field)| json_values(&format!("{path}.{name}"), field, items));
    } else if let Some(elements) = value.as_array().filter(|all| all.first().and_then(named).is_some()) {
        elements.iter().for_each(|element| json_values(&named(element).unwrap_or_default(), element, items));
    } else {
        items.insert(format!("{path} = {value}"));
    }
}
