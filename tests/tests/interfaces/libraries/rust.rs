//! Describes what programs can use of a Rust crate, by the paths under which it is exported.

#![expect(
    clippy::wildcard_enum_match_arm,
    reason = "the syntax enums are non-exhaustive, and most variants do not matter"
)]

use std::fs;
use std::path::Path;

use anyhow::Result;
use quote::{ToTokens, quote};
use syn::punctuated::Punctuated;
use syn::{Attribute, Fields, FnArg, ImplItem, Item, ItemImpl, ItemTrait, Signature, Token, TraitItem, Type};

use super::rust_modules::{Modules, Segments, is_conditional, is_public};
use crate::product::Items;

pub(super) fn symbols(directory: &Path) -> Result<Items> {
    let mut items = Items::new();
    for table in format!("\n{}", fs::read_to_string(directory.join("Cargo.toml"))?).split("\n[") {
        let entries =
            table.lines().filter(|line| !line.starts_with('#')).filter_map(|line| line.split_once(" = "));
        if table.starts_with("features]") {
            items.extend(entries.map(|(feature, _)| format!("feature {feature}")));
        } else if table.starts_with("package]") {
            items
                .extend(entries.filter(|(key, _)| *key == "name").map(|(_, name)| format!("package {name}")));
        }
    }
    exports(&Modules::read(&directory.join("src"))?, &["crate".to_owned()], "crate", &mut items);
    Ok(items)
}

fn exports(modules: &Modules, module: &[String], exported_as: &str, items: &mut Items) {
    for binding in modules.bindings(module).into_iter().filter(|binding| binding.is_public) {
        let name = format!("{exported_as}::{}", binding.name);
        if let Some(path) = modules.resolve(module, &[binding.name]) {
            exports(modules, &path, &name, items);
            let facts = modules.definition(&path).map(describe).unwrap_or_default();
            let implemented = impls(modules, &path).flat_map(describe_impl);
            items.extend(facts.into_iter().chain(implemented).map(|fact| format!("{name}{fact}")));
        }
        items.insert(name);
    }
}

fn impls<'a>(modules: &'a Modules, owner: &'a Segments) -> impl Iterator<Item = &'a ItemImpl> {
    let all = modules.0.iter().flat_map(|(module, items)| items.iter().map(move |item| (module, item)));
    all.filter_map(move |(module, item)| {
        let Item::Impl(block) = item else { return None };
        let Type::Path(kind) = &*block.self_ty else { return None };
        let path: Segments = kind.path.segments.iter().map(|segment| segment.ident.to_string()).collect();
        (modules.resolve(module, &path)? == *owner).then_some(block)
    })
}

/// The facts about a definition, as suffixes of its name.
fn describe(item: &Item) -> Vec<String> {
    match item {
        Item::Const(item) => vec![format!(": {} = {}", text(&item.ty), text(&item.expr))],
        Item::Static(item) => vec![format!(": static {}", text(&item.ty))],
        Item::Type(item) => vec![format!(": type{} = {}", text(&item.generics), text(&item.ty))],
        Item::Fn(item) => function("", &item.sig),
        Item::Trait(item) => describe_trait(item),
        Item::Struct(item) => {
            let mut facts = derived(&item.attrs);
            // Generated messages grow with the protocol.
            let is_closed = !facts.contains(&" implements Message".to_owned()) && is_exhaustive(&item.attrs);
            facts.extend(fields("", &item.fields, is_closed, false));
            facts.push(format!(": struct{}", text(&item.generics)));
            facts
        }
        Item::Enum(item) => {
            let mut facts = derived(&item.attrs);
            for variant in &item.variants {
                let name = format!("::{}", variant.ident);
                facts.extend(fields(&name, &variant.fields, is_exhaustive(&variant.attrs), true));
                facts.push(name);
            }
            if is_exhaustive(&item.attrs) {
                facts.push(format!(
                    " has only the variants {}",
                    sorted(item.variants.iter().map(|variant| variant.ident.to_string()))
                ));
            }
            facts.push(format!(": enum{}", text(&item.generics)));
            facts
        }
        _ => Vec::new(),
    }
}

fn describe_trait(item: &ItemTrait) -> Vec<String> {
    let mut facts = vec![format!(": trait{}: {}", text(&item.generics), text(&item.supertraits))];
    let mut required = Vec::new();
    for member in item.items.iter().filter(|member| !is_conditional(member)) {
        let (name, has_default) = match member {
            TraitItem::Fn(method) => {
                facts.extend(function(&format!("::{}", method.sig.ident), &method.sig));
                (&method.sig.ident, method.default.is_some())
            }
            TraitItem::Const(constant) => {
                let default = constant.default.as_ref().map(|(_, value)| format!(" = {}", text(value)));
                facts.push(format!(
                    "::{}: {}{}",
                    constant.ident,
                    text(&constant.ty),
                    default.unwrap_or_default()
                ));
                (&constant.ident, constant.default.is_some())
            }
            TraitItem::Type(kind) => (&kind.ident, kind.default.is_some()),
            _ => continue,
        };
        required.extend((!has_default).then(|| name.to_string()));
    }
    facts.push(format!(" requires {}", sorted(required.into_iter())));
    facts
}

fn describe_impl(block: &ItemImpl) -> Vec<String> {
    if let Some((_, implemented, _)) = &block.trait_ {
        // A program cannot name `Drop` in a useful way.
        return Vec::from_iter(
            (text(implemented) != "Drop").then(|| format!(" implements {}", text(implemented))),
        );
    }
    let bounds = text(&block.generics) + &text(&block.generics.where_clause);
    let members = block.items.iter().filter(|member| !is_conditional(member));
    members
        .flat_map(|member| match member {
            ImplItem::Fn(method) if is_public(&method.vis) => {
                function(&format!("{bounds}::{}", method.sig.ident), &method.sig)
            }
            ImplItem::Const(item) if is_public(&item.vis) => {
                vec![format!("::{}: {} = {}", item.ident, text(&item.ty), text(&item.expr))]
            }
            _ => Vec::new(),
        })
        .collect()
}

/// Parameter names are left out, because callers cannot depend on them.
fn function(name: &str, signature: &Signature) -> Vec<String> {
    let Signature { asyncness, unsafety, generics, output, .. } = signature;
    let parameters = signature.inputs.iter().map(|parameter| match parameter {
        FnArg::Receiver(receiver) => &receiver.ty,
        FnArg::Typed(typed) => &typed.ty,
    });
    let bounds = &generics.where_clause;
    let signature_text = text(&quote!(#asyncness #unsafety fn #generics (#(#parameters),*) #output #bounds));
    let constness = signature.constness.map(|_| format!("{name}: const"));
    constness.into_iter().chain([format!("{name}: {signature_text}")]).collect()
}

/// A new field breaks literals and patterns if the type is closed and has no private field.
fn fields(owner: &str, fields: &Fields, is_closed: bool, are_all_public: bool) -> Vec<String> {
    let visible = fields.members().zip(fields).filter(|(_, field)| are_all_public || is_public(&field.vis));
    let mut facts: Vec<_> =
        visible.map(|(name, field)| format!("{owner}.{}: {}", text(&name), text(&field.ty))).collect();
    if is_closed && facts.len() == fields.len() {
        facts.push(format!("{owner} has {} fields", fields.len()));
    }
    facts
}

fn derived(attributes: &[Attribute]) -> Vec<String> {
    let derives = attributes.iter().filter(|attribute| attribute.path().is_ident("derive"));
    let names =
        derives.flat_map(|list| list.parse_args_with(Punctuated::<syn::Path, Token![,]>::parse_terminated));
    let mut names: Vec<_> = names.flatten().map(|name| text(&name)).collect();
    // `thiserror` derives both.
    if names.contains(&"Error".to_owned()) {
        names.push("Display".to_owned());
    }
    names.iter().map(|name| format!(" implements {name}")).collect()
}

fn is_exhaustive(attributes: &[Attribute]) -> bool {
    !attributes.iter().any(|attribute| attribute.path().is_ident("non_exhaustive"))
}

fn sorted(names: impl Iterator<Item = String>) -> String {
    Vec::from_iter(names.collect::<Items>()).join(", ")
}

/// The tokens without module paths and trailing commas, so that neither moving nor reformatting a definition changes them.
fn text(syntax: &impl ToTokens) -> String {
    let spaced =
        syntax.to_token_stream().to_string().replace('(', " ( ").replace(')', " ) ").replace('[', " [ ");
    let mut words: Vec<&str> = Vec::new();
    for word in spaced.split_whitespace() {
        if word != "::" || words.last().is_some_and(|last| last.starts_with(char::is_uppercase)) {
            words.push(word);
        } else {
            words.pop_if(|last| {
                last.starts_with(char::is_lowercase) && !matches!(*last, "dyn" | "impl" | "mut")
            });
        }
    }
    let tight = [
        (" (", "("),
        ("( ", "("),
        (" )", ")"),
        ("[ ", "["),
        (" <", "<"),
        ("< ", "<"),
        (" >", ">"),
        (" ,", ","),
        (" :", ":"),
        (":: ", "::"),
        ("& ", "&"),
        (",)", ")"),
        (",>", ">"),
    ];
    tight
        .iter()
        .fold(words.join(" "), |text, (from, to)| text.replace(from, to))
        .trim_end_matches(',')
        .to_owned()
}
