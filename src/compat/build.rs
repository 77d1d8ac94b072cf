//! Generates the module tree that re-exports each released path from its current location.
//!
//! The tree `current` maps released modules to today's by glob imports, so it also contains new
//! items. The exported trees take only the names in the baseline from it.
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::{env, fs, io};

const TABLE: &str = "src/compat/paths.tsv";
const BASELINE: &str = "tests/golden/0.5.0/public_api.rs";
const CRATES: [&str; 3] = ["host", "pure", "sim"];

/// A module at its released path.
#[derive(Default)]
struct Module<'a> {
    /// The current paths of this module's contents. Empty if only an ancestor moved, or nothing.
    targets: Vec<&'a str>,
    /// The released name and the current path of each renamed item.
    items: Vec<(&'a str, &'a str)>,
    /// The names of the released items, or `None` if the module is not in the baseline.
    released: Option<Vec<&'a str>>,
    children: BTreeMap<&'a str, Module<'a>>,
}

impl<'a> Module<'a> {
    fn descendant(&mut self, path: &'a str) -> &mut Module<'a> {
        path.split("::").fold(self, |module, name| module.children.entry(name).or_default())
    }

    /// Returns this module's source. `default_target` is its current path if it has no entry.
    fn render(&self, name: &str, default_target: &str) -> String {
        let targets = if self.targets.is_empty() { &[default_target] } else { &self.targets[..] };
        let mut code = String::new();
        if !targets.contains(&default_target) {
            code += &format!("#[doc(hidden)] #[deprecated(note = \"moved to {}\")]\n", targets[0]);
        }
        code += &format!("pub mod {name} {{\n");
        for target in targets {
            code += &format!("pub use {}::*;\n", rust_path(target));
        }
        for (item, target) in &self.items {
            code += &format!("#[doc(hidden)] pub use {} as {item};\n", rust_path(target));
        }
        for (child, module) in &self.children {
            code += &module.render(child, &format!("{}::{child}", targets[0]));
        }
        code + "}\n"
    }

    /// Returns the source of the module at `path`, with only its released items.
    fn export(&self, path: &str) -> String {
        let Some(items) = &self.released else { return String::new() };
        let mut code = String::new();
        if let Some(target) = self.targets.first().filter(|_| !self.targets.contains(&path)) {
            code += &format!("#[doc(hidden)] #[deprecated(note = \"moved to {target}\")]\n");
        }
        code += &format!("pub mod {} {{\n", path.rsplit("::").next().unwrap_or(path));
        // A function may have the name of a module, and only a glob import can be shadowed.
        let import = format!("pub use crate::compat::current::{path}::{{{}}};", items.join(", "));
        code += &format!("mod released_items {{ {import} }}\npub use released_items::*;\n");
        for (child, module) in &self.children {
            code += &module.export(&format!("{path}::{child}"));
        }
        code + "}\n"
    }
}

/// Converts a path below `surus` to the path of its definition.
fn rust_path(path: &str) -> String {
    let root = path.split("::").next().unwrap_or(path);
    if CRATES.contains(&root) { format!("::surus_{path}") } else { format!("crate::{path}") }
}

fn main() -> io::Result<()> {
    println!("cargo::rerun-if-changed={TABLE}\ncargo::rerun-if-changed={BASELINE}");
    let table = fs::read_to_string(TABLE)?;
    let mut root = Module::default();
    for name in CRATES {
        root.descendant(name);
    }
    for line in table.lines().filter(|line| !line.starts_with('#')) {
        let invalid = || io::Error::other(format!("invalid line in {TABLE}: {line}"));
        match line.split('\t').collect::<Vec<_>>()[..] {
            ["mod", old, new] => root.descendant(old).targets.push(new),
            ["item", old, new] => {
                let (module, name) = old.rsplit_once("::").ok_or_else(invalid)?;
                root.descendant(module).items.push((name, new));
            }
            _ => return Err(invalid()),
        }
    }
    let has_sim = env::var_os("CARGO_FEATURE_SIM").is_some();
    if !has_sim {
        root.children.remove("sim");
    }
    let current = root.children.iter().map(|(name, module)| module.render(name, name));
    let mut code = format!("pub(crate) mod current {{\n{}}}\n", current.collect::<String>());
    let baseline = fs::read_to_string(BASELINE)?;
    for statement in baseline.split("\nitems!(surus::").skip(1) {
        let statement = statement.split(')').next().and_then(|it| it.split_once(';'));
        let (path, items) = statement.ok_or_else(|| io::Error::other("invalid baseline"))?;
        // The `sim` feature also enables the helpers for tests.
        let needs_sim = path.split("::").any(|name| ["sim", "fuzz", "testing"].contains(&name));
        if has_sim || !needs_sim {
            root.descendant(path).released = Some(items.split_whitespace().collect());
        }
    }
    code.extend(CRATES.iter().filter_map(|name| Some(root.children.get(name)?.export(name))));
    let out_dir = env::var_os("OUT_DIR").ok_or_else(|| io::Error::other("OUT_DIR is not set"))?;
    fs::write(PathBuf::from(out_dir).join("paths.rs"), code)
}
