//! Parses a crate's modules and resolves names in them.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use anyhow::{Context, Result};
use quote::ToTokens;
use syn::{Ident, Item, LitStr, UseTree, Visibility};

/// The segments of a path. Absolute paths start with `crate`.
pub(super) type Segments = Vec<String>;

/// The items of each module, without those under a `cfg` attribute: a program cannot rely on them.
#[derive(Default)]
pub(super) struct Modules(pub(super) BTreeMap<Segments, Vec<Item>>);

/// A name in a module, and the path that it imports. A definition imports nothing.
pub(super) struct Binding {
    pub(super) name: String,
    pub(super) is_public: bool,
    import: Option<Segments>,
}

impl Modules {
    pub(super) fn read(src: &Path) -> Result<Self> {
        let mut modules = Self::default();
        modules.add(&["crate".to_owned()], parse(&src.join("lib.rs"))?, src, src)?;
        Ok(modules)
    }

    pub(super) fn bindings(&self, module: &[String]) -> Vec<Binding> {
        let mut bindings = Vec::new();
        for item in self.0.get(module).into_iter().flatten() {
            if let Item::Use(import) = item {
                let imports = self.imports(module, &import.tree, &[]).into_iter();
                bindings.extend(imports.map(|(name, path)| Binding {
                    name,
                    is_public: is_public(&import.vis),
                    import: Some(path),
                }));
            } else if let Some((visibility, name)) = declared(item) {
                bindings.push(Binding {
                    name: name.to_string(),
                    is_public: is_public(visibility),
                    import: None,
                });
            }
        }
        bindings
    }

    /// The absolute path of the definition that a path names in a module; `None` if another crate has it.
    pub(super) fn resolve(&self, module: &[String], path: &[String]) -> Option<Segments> {
        path.iter().try_fold(module.to_vec(), |at, segment| match segment.as_str() {
            "crate" => Some(vec![segment.clone()]),
            "self" => Some(at),
            "super" => Some(at.split_last()?.1.to_vec()),
            name => match self.bindings(&at).into_iter().find(|binding| binding.name == name)?.import {
                // `use name::name` imports from another crate.
                Some(import) if import.first() == Some(segment) => None,
                Some(import) => self.resolve(&at, &import),
                None => Some([at, vec![segment.clone()]].concat()),
            },
        })
    }

    pub(super) fn definition(&self, path: &[String]) -> Option<&Item> {
        let (name, module) = path.split_last()?;
        self.0.get(module)?.iter().find(|item| declared(item).is_some_and(|(_, own)| own == name))
    }

    /// `children` is the directory of the submodules' files, and `directory` that of the module's own file.
    fn add(&mut self, module: &[String], items: Vec<Item>, children: &Path, directory: &Path) -> Result<()> {
        for item in items.into_iter().filter(|item| !is_conditional(item)) {
            if let Item::Macro(call) = &item
                && call.mac.path.is_ident("include")
            {
                let included = parse(&directory.join(call.mac.parse_body::<LitStr>()?.value()))?;
                self.add(module, included, children, directory)?;
            } else if let Item::Mod(child) = &item {
                let name = child.ident.to_string();
                let (path, below) = ([module, std::slice::from_ref(&name)].concat(), children.join(name));
                match &child.content {
                    Some((_, items)) => self.add(&path, items.clone(), &below, directory)?,
                    None if below.join("mod.rs").exists() => {
                        self.add(&path, parse(&below.join("mod.rs"))?, &below, &below)?
                    }
                    None => self.add(&path, parse(&below.with_extension("rs"))?, &below, children)?,
                }
            }
            self.0.entry(module.to_vec()).or_default().push(item);
        }
        Ok(())
    }

    /// The names that a `use` binds, each with its path. A glob is expanded only for a submodule.
    fn imports(&self, module: &[String], tree: &UseTree, prefix: &[String]) -> Vec<(String, Segments)> {
        let with = |name: &dyn ToString| [prefix, &[name.to_string()]].concat();
        match tree {
            UseTree::Path(path) => self.imports(module, &path.tree, &with(&path.ident)),
            UseTree::Name(name) => vec![(name.ident.to_string(), with(&name.ident))],
            UseTree::Rename(rename) => vec![(rename.rename.to_string(), with(&rename.ident))],
            UseTree::Group(group) => {
                group.items.iter().flat_map(|tree| self.imports(module, tree, prefix)).collect()
            }
            UseTree::Glob(_) => {
                let child: Segments =
                    module.iter().chain(prefix).filter(|name| *name != "self").cloned().collect();
                let names = self.bindings(&child).into_iter().filter(|binding| binding.is_public);
                names.map(|binding| (binding.name.clone(), with(&binding.name))).collect()
            }
        }
    }
}

pub(super) fn is_public(visibility: &Visibility) -> bool {
    matches!(visibility, Visibility::Public(_))
}

/// Whether one of the attributes that the syntax starts with is a `cfg`.
pub(super) fn is_conditional(syntax: &impl ToTokens) -> bool {
    let mut tokens = syntax.to_token_stream().into_iter().map(|token| token.to_string());
    while tokens.next().is_some_and(|token| token == "#") {
        if tokens.next().is_some_and(|attribute| attribute.replace(' ', "").starts_with("[cfg(")) {
            return true;
        }
    }
    false
}

fn parse(path: &Path) -> Result<Vec<Item>> {
    let text = fs::read_to_string(path).with_context(|| format!("reading {}", path.display()))?;
    Ok(syn::parse_file(&text).map_err(|error| anyhow::anyhow!("{}: {error}", path.display()))?.items)
}

#[expect(clippy::wildcard_enum_match_arm, reason = "the other items declare no name")]
fn declared(item: &Item) -> Option<(&Visibility, &Ident)> {
    match item {
        Item::Const(item) => Some((&item.vis, &item.ident)),
        Item::Enum(item) => Some((&item.vis, &item.ident)),
        Item::Fn(item) => Some((&item.vis, &item.sig.ident)),
        Item::Mod(item) => Some((&item.vis, &item.ident)),
        Item::Static(item) => Some((&item.vis, &item.ident)),
        Item::Struct(item) => Some((&item.vis, &item.ident)),
        Item::Trait(item) => Some((&item.vis, &item.ident)),
        Item::Type(item) => Some((&item.vis, &item.ident)),
        _ => None,
    }
}
