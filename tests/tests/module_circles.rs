//! Checks that sibling modules do not depend on each other in a cycle.
//!
//! Modules are the folders and files of a crate's `src`. A parent and its descendants may use each other. Tests are ignored.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};

/// A `testing` folder is skipped as part of its crate, because the tests of every module use it. It is listed on its own.
const FOLDERS: [&str; 28] = [
    "operator/controller/src",
    "operator/kube/src",
    "operator/local/src",
    "operator/plan/src",
    "operator/plugin/src",
    "operator/resources/src",
    "sidecar/backup/engine/src",
    "sidecar/backup/store/src",
    "sidecar/cli/src",
    "sidecar/connect/src",
    "sidecar/core/src",
    "sidecar/etcd-file/src",
    "sidecar/migrate/src",
    "sidecar/proto/src",
    "sidecar/server/src",
    "sidecar/shell/src",
    "sidecar/singleton/capture/src",
    "sidecar/singleton/files/src",
    "sidecar/singleton/gate/src",
    "sidecar/singleton/mirror/src",
    "sidecar/singleton/replicator/src",
    "sidecar/singleton/seccomp/src",
    "sidecar/singleton/transfer/src",
    "sidecar/singleton/wrapper/src",
    "sidecar/storage/src",
    "sidecar/storage/src/testing",
    "sidecar/tls/src",
    "tests/history/src",
];

/// A module's path from the crate's root; the root's path is empty.
type Module = Vec<String>;

#[test]
fn modules_beside_each_other_use_each_other_one_way() -> Result<()> {
    let repository = Path::new(env!("CARGO_MANIFEST_DIR")).parent().context("tests/ has no parent")?;
    let mut circles = Vec::new();
    for name in FOLDERS {
        let mut modules = BTreeMap::new();
        read(&repository.join(name), &[], &mut modules)?;
        ensure!(!modules.is_empty(), "{name} has no modules");
        circles.extend(circles_of(&modules).into_iter().map(|circle| format!("{name}: {circle}")));
    }
    ensure!(circles.is_empty(), "modules use each other in circles:\n{}", circles.join("\n"));
    Ok(())
}

#[test]
fn a_circle_is_found_through_crate_and_super_and_groups() {
    let module = |path: &str, text: &str| {
        (path.split('/').filter(|part| !part.is_empty()).map(str::to_owned).collect(), text.to_owned())
    };
    let found = |modules: &[(Module, String)]| circles_of(&modules.iter().cloned().collect());
    let there = module("a/b", "use crate::{d::X, c::{self, Y}};");
    let back = module("c", "fn f() { super::a::b::g() }");
    assert_eq!(found(&[there.clone(), module("c", ""), module("d", "")]), Vec::<String>::new());
    assert_eq!(found(&[module("a", ""), there, back, module("d", "")]), ["a -> c -> a"]);
    // A cycle of a parent and its child is allowed; a cycle of two children is not.
    let (one, two) = (module("a/one", "use super::two::X;"), module("a/two", "use crate::a::one::Y;"));
    assert_eq!(found(&[module("a", "use one::Y;"), one, two]), ["a/one -> a/two -> a/one"]);
}

/// All modules below a folder with their text, tests and comments left out.
fn read(folder: &Path, above: &[String], modules: &mut BTreeMap<Module, String>) -> Result<()> {
    for entry in fs::read_dir(folder).with_context(|| folder.display().to_string())? {
        let path = entry?.path();
        let name =
            path.file_stem().and_then(|name| name.to_str()).context("a name that is not UTF-8")?.to_owned();
        if matches!(name.as_str(), "tests" | "testing" | "bin") {
            continue;
        }
        let mut module = above.to_vec();
        if !matches!(name.as_str(), "mod" | "lib" | "main") {
            module.push(name);
        }
        if path.is_dir() {
            read(&path, &module, modules)?;
        } else if path.extension().is_some_and(|end| end == "rs") {
            modules.entry(module).or_default().push_str(&shipped(&fs::read_to_string(&path)?));
        }
    }
    Ok(())
}

fn shipped(text: &str) -> String {
    let end = text.find("#[cfg(test)]\nmod ").or_else(|| text.find("#[cfg(test)]\npub(crate) mod "));
    // A test module in a file of its own may be declared above the code, so only an inline one ends the text.
    let text = match end {
        Some(end) if text[end..].lines().nth(1).is_some_and(|line| line.ends_with('{')) => &text[..end],
        Some(_) | None => text,
    };
    text.lines().map(|line| line.split("//").next().unwrap_or_default()).collect::<Vec<_>>().join("\n")
}

/// The shortest cycle through each module that is in one, without duplicates.
fn circles_of(modules: &BTreeMap<Module, String>) -> Vec<String> {
    let mut uses: BTreeMap<Module, BTreeSet<Module>> = BTreeMap::new();
    for (module, text) in modules {
        for used in paths(text).filter_map(|path| resolve(&path, module, modules)) {
            // A use counts for the siblings above both modules: if `a/b` uses `c/d`, then `a` uses `c`.
            let common = module.iter().zip(&used).take_while(|(one, other)| one == other).count();
            if common < module.len() && common < used.len() {
                let part = |module: &Module| module.iter().take(common + 1).cloned().collect::<Module>();
                uses.entry(part(module)).or_default().insert(part(&used));
            }
        }
    }
    let mut found = BTreeSet::new();
    for start in uses.keys() {
        if let Some(circle) = way_back(start, &uses) {
            let least = circle.iter().enumerate().min_by_key(|(_, module)| *module).map_or(0, |(at, _)| at);
            let turned = circle.iter().cycle().skip(least).take(circle.len() + 1);
            found.insert(turned.map(|module| module.join("/")).collect::<Vec<_>>().join(" -> "));
        }
    }
    found.into_iter().collect()
}

/// The shortest cycle from a module back to itself.
fn way_back(start: &Module, uses: &BTreeMap<Module, BTreeSet<Module>>) -> Option<Vec<Module>> {
    let mut ways = std::collections::VecDeque::from([vec![start.clone()]]);
    let mut seen = BTreeSet::new();
    while let Some(way) = ways.pop_front() {
        for next in uses.get(way.last()?).into_iter().flatten() {
            if next == start {
                return Some(way);
            }
            if seen.insert(next.clone()) {
                ways.push_back(way.iter().chain([next]).cloned().collect());
            }
        }
    }
    None
}

/// Every path in a text: those of `use` declarations, with their groups expanded, and those in other code.
fn paths(text: &str) -> impl Iterator<Item = Vec<String>> {
    let mut found = Vec::new();
    let mut rest = text;
    while let Some(at) = rest.find("use ") {
        let is_word =
            rest[..at].chars().next_back().is_none_or(|before| !before.is_alphanumeric() && before != '_');
        let statement = rest[at + 4..].split(';').next().unwrap_or_default();
        if is_word {
            expand(&[], statement, &mut found);
        }
        rest = &rest[at + 4..];
    }
    let is_path = |letter: char| letter.is_alphanumeric() || letter == '_' || letter == ':';
    let inline = text.split(|letter: char| !is_path(letter)).filter(|word| word.contains("::"));
    found.extend(inline.map(|word| word.split("::").map(str::to_owned).collect()));
    found.into_iter()
}

fn expand(above: &[String], tree: &str, found: &mut Vec<Vec<String>>) {
    let (path, group) = tree.split_once('{').map_or((tree, None), |(path, group)| (path, Some(group)));
    let parts = path.split("::").map(|part| part.trim().split(' ').next().unwrap_or_default().to_owned());
    let path: Vec<String> = above.iter().cloned().chain(parts.filter(|part| !part.is_empty())).collect();
    let Some(group) = group.and_then(|group| group.rsplit_once('}')) else {
        found.push(path);
        return;
    };
    let mut depth = 0_usize;
    let split = group.0.split(|letter: char| {
        depth = match letter {
            '{' => depth + 1,
            '}' => depth.saturating_sub(1),
            _ => depth,
        };
        letter == ',' && depth == 0
    });
    for part in split.filter(|part| !part.trim().is_empty()) {
        expand(&path, part, found);
    }
}

/// The module that a path leads to; `None` for a path into another crate.
fn resolve(path: &[String], from: &Module, modules: &BTreeMap<Module, String>) -> Option<Module> {
    let (first, mut rest) = path.split_first()?;
    let mut module = match first.as_str() {
        "crate" => Vec::new(),
        "self" => from.clone(),
        "super" => from.split_last()?.1.to_vec(),
        _ => {
            rest = path;
            from.clone()
        }
    };
    while let Some((_, below)) = rest.split_first().filter(|(part, _)| *part == "super") {
        module.pop()?;
        rest = below;
    }
    for part in rest {
        module.push(part.clone());
        if !modules.contains_key(&module) {
            module.pop();
            break;
        }
    }
    (first == "crate" || first == "self" || first == "super" || module != *from).then_some(module)
}
