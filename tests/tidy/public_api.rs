//! Checks that the `surus` crate exports nothing new without an entry in a baseline.
//!
//! `src/compat/build.rs` exports only the released items of the other crates. This test covers what
//! it cannot hide: the methods and fields of released types, and the modules of `surus` itself.
use std::collections::BTreeSet;

use syn::{ImplItem, Item, Visibility};

use super::source::is_test_only;
use super::{assert_none, read, root};

const RELEASED: &str = "tests/golden/0.5.0/public_api.rs";
const ADDED: &str = "tests/public_api/added.txt";

/// The released names, each as `module::path::Item`, as `Type::member` and as `crate Item`.
fn released() -> BTreeSet<String> {
    let is_name = |c: char| c.is_alphanumeric() || c == '_';
    let mut names = BTreeSet::new();
    for statement in read(RELEASED).split("!(surus::").skip(1) {
        let (path, members) = statement.split_once(';').expect("a path ends with a semicolon");
        let path = path.split('<').next().unwrap_or(path);
        let last = path.rsplit("::").next().unwrap_or(path);
        for member in members.split(|c| !is_name(c)) {
            names.extend([format!("{path}::{member}"), format!("{last}::{member}")]);
            names.insert(format!("{} {member}", crate_of(path)));
        }
        names.insert(path.to_owned());
    }
    names
}

fn crate_of(path: &str) -> &str {
    path.split("::").next().filter(|name| ["pure", "host", "sim"].contains(name)).unwrap_or("surus")
}

fn is_public(visibility: &Visibility) -> bool {
    matches!(visibility, Visibility::Public(_))
}

/// Returns the visibility and the name of an item that defines one.
fn definition(item: &Item) -> Option<(&Visibility, String)> {
    let (attributes, visibility, name) = match item {
        Item::Const(it) => (&it.attrs, &it.vis, &it.ident),
        Item::Enum(it) => (&it.attrs, &it.vis, &it.ident),
        Item::Fn(it) => (&it.attrs, &it.vis, &it.sig.ident),
        Item::Mod(it) => (&it.attrs, &it.vis, &it.ident),
        Item::Static(it) => (&it.attrs, &it.vis, &it.ident),
        Item::Struct(it) => (&it.attrs, &it.vis, &it.ident),
        Item::Trait(it) => (&it.attrs, &it.vis, &it.ident),
        Item::Type(it) => (&it.attrs, &it.vis, &it.ident),
        _ => return None,
    };
    (!is_test_only(attributes)).then(|| (visibility, name.to_string()))
}

/// Returns the type that an item declares or extends, and the public members that it adds.
fn members(item: &Item) -> Option<(String, Vec<String>)> {
    match item {
        Item::Struct(it) => {
            let public = it.fields.iter().filter(|field| is_public(&field.vis));
            let names = public.filter_map(|field| Some(field.ident.as_ref()?.to_string()));
            Some((it.ident.to_string(), names.collect()))
        }
        Item::Impl(it) if it.trait_.is_none() && !is_test_only(&it.attrs) => {
            let syn::Type::Path(owner) = &*it.self_ty else { return None };
            let names = it.items.iter().filter_map(|member| match member {
                ImplItem::Fn(it) if is_public(&it.vis) && !is_test_only(&it.attrs) => {
                    Some(it.sig.ident.to_string())
                }
                ImplItem::Const(it) if is_public(&it.vis) => Some(it.ident.to_string()),
                _ => None,
            });
            Some((owner.path.segments.last()?.ident.to_string(), names.collect()))
        }
        _ => None,
    }
}

/// Adds the exported names of `module` and its submodules to `found`. `is_exported` is true for a
/// public module of `surus` itself.
fn collect(module: &str, is_exported: bool, released: &BTreeSet<String>, found: &mut Vec<String>) {
    let files =
        [".rs", "/mod.rs", "/lib.rs"].map(|it| format!("src/{}{it}", module.replace("::", "/")));
    let Some(file) = files.iter().find(|file| root().join(file).exists()) else { return };
    let items = syn::parse_file(&read(file)).expect("the file is valid Rust").items;
    let defined: Vec<String> = items.iter().filter_map(definition).map(|(_, name)| name).collect();
    let parents = || std::iter::successors(Some(module), |it| Some(it.rsplit_once("::")?.0));
    // A type from another file is known only by its crate and its name.
    let is_released = |name: &String| match defined.contains(name) {
        true => parents().any(|parent| released.contains(&format!("{parent}::{name}"))),
        false => released.contains(&format!("{} {name}", crate_of(module))),
    };
    for item in &items {
        if let Some((visibility, name)) = definition(item) {
            let (path, is_exported) =
                (format!("{module}::{name}"), is_exported && is_public(visibility));
            if matches!(item, Item::Mod(_)) {
                collect(&path, is_exported, released, found);
            }
            found.extend(is_exported.then_some(path));
        }
        if let Some((owner, names)) = members(item).filter(|(owner, _)| is_released(owner)) {
            found.extend(names.iter().map(|name| format!("{owner}::{name}")));
        }
    }
}

#[test]
fn new_public_names_are_listed() {
    let (released, mut found) = (released(), Vec::new());
    for module in ["pure", "host", "sim", "cli", "ctl", "demo", "tools"] {
        collect(module, !["pure", "host", "sim"].contains(&module), &released, &mut found);
    }
    let new: BTreeSet<&str> =
        found.iter().filter(|it| !released.contains(*it)).map(|it| &**it).collect();
    let text = read(ADDED);
    let listed: BTreeSet<&str> = text.lines().filter(|line| !line.starts_with('#')).collect();
    let unlisted =
        new.difference(&listed).map(|it| format!("{it}: restrict it, or list it in {ADDED}"));
    let stale = listed.difference(&new).map(|it| format!("{it}: remove it from {ADDED}"));
    assert_none(unlisted.chain(stale));
}
