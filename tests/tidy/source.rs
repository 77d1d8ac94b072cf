//! Parses the product's source files and records what each one refers to. Test code is skipped.
use std::collections::{BTreeMap, BTreeSet};

use proc_macro2::{Ident, TokenStream, TokenTree};
use syn::visit::{self, Visit};
use syn::{Attribute, Item, UseTree, Visibility};

use super::{read, root};

/// Source files by module path. A path is relative to `src`, as in `host/node/ha_loop`.
pub type Modules = BTreeMap<String, Source>;

#[derive(Default)]
pub struct Source {
    /// The modules and items that the file refers to, as paths relative to `src`.
    pub imports: BTreeSet<String>,
    /// Every identifier, and every `Type::function` or `field.method` pair.
    pub names: BTreeSet<String>,
    pub public_fields: Vec<String>,
    /// Submodules that have their own file.
    children: Vec<String>,
    /// The path of the module that is being visited.
    scope: Vec<String>,
}

/// Parses every module of the workspace.
pub fn modules() -> Modules {
    let mut pending =
        Vec::from(["statechart", "pure", "host", "sim", "ctl", "demo", "tools"].map(String::from));
    let mut modules = Modules::new();
    while let Some(module) = pending.pop() {
        let files = [".rs", "/mod.rs", "/lib.rs"].map(|suffix| format!("src/{module}{suffix}"));
        let file = files.iter().find(|file| root().join(file).exists());
        let source = parse(&module, &read(file.unwrap_or(&files[0])));
        pending.extend(source.children.iter().cloned());
        modules.insert(module, source);
    }
    modules
}

pub fn parse(module: &str, text: &str) -> Source {
    let file = syn::parse_file(text).unwrap_or_else(|error| panic!("{module}: {error}"));
    let scope = module.split('/').map(String::from).collect();
    let mut source = Source { scope, ..Source::default() };
    source.visit_file(&file);
    source
}

/// Returns true if `path` is `module` or is inside it.
pub fn is_within(path: &str, module: &str) -> bool {
    path.strip_prefix(module).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// Returns true for `#[cfg(test)]` and for conditions on the `testing` feature.
pub fn is_test_only(attributes: &[Attribute]) -> bool {
    let mut lists = attributes.iter().filter_map(|attribute| attribute.meta.require_list().ok());
    lists.any(|list| list.path.is_ident("cfg") && list.tokens.to_string().contains("test"))
}

impl Source {
    /// Records a path as written in the code. A path of another project's crate is taken as
    /// relative to the current module, where it matches no file.
    fn add_path(&mut self, segments: &[String]) {
        self.names.extend(segments.iter().cloned());
        let [.., owner, name] = segments else { return };
        self.names.insert(format!("{owner}::{name}"));
        let mut path = self.scope.clone();
        for segment in segments {
            match segment.as_str() {
                "self" => {}
                "super" => path.truncate(path.len().saturating_sub(1)),
                "crate" if ["ctl", "demo", "tools"].contains(&path[0].as_str()) => path.clear(),
                "crate" => path.truncate(1),
                "surus_statechart" | "surus_pure" | "surus_host" | "surus_sim" => {
                    path = vec![segment.replace("surus_", "")];
                }
                _ => path.push(segment.clone()),
            }
        }
        self.imports.insert(path.join("/"));
    }

    fn add_use(&mut self, prefix: &[String], tree: &UseTree) {
        let with = |name: &dyn ToString| [prefix, &[name.to_string()]].concat();
        match tree {
            UseTree::Path(path) => self.add_use(&with(&path.ident), &path.tree),
            UseTree::Group(group) => group.items.iter().for_each(|it| self.add_use(prefix, it)),
            UseTree::Name(name) => self.add_path(&with(&name.ident)),
            UseTree::Rename(rename) => self.add_path(&with(&rename.ident)),
            UseTree::Glob(_) => self.add_path(&with(&'*')),
        }
    }

    /// Records the paths in the arguments of a macro, which syn does not parse.
    fn add_tokens(&mut self, tokens: TokenStream) {
        let (mut path, mut colons) = (vec![], 0);
        for token in tokens {
            if matches!(&token, TokenTree::Punct(punct) if punct.as_char() == ':') {
                colons += 1;
                continue;
            }
            if std::mem::take(&mut colons) != 2 {
                self.add_path(&std::mem::take(&mut path));
            }
            match token {
                TokenTree::Ident(name) => path.push(name.to_string()),
                TokenTree::Group(group) => self.add_tokens(group.stream()),
                _ => {}
            }
        }
        self.add_path(&path);
    }

    /// Returns true for `pub use child::Item`, which does not make the file depend on the child.
    fn reexports_child(&self, item: &syn::ItemUse) -> bool {
        let UseTree::Path(first) = &item.tree else { return false };
        !matches!(item.vis, Visibility::Inherited)
            && self.children.contains(&format!("{}/{}", self.scope.join("/"), first.ident))
    }
}

impl Visit<'_> for Source {
    fn visit_item(&mut self, item: &Item) {
        match item {
            Item::Mod(syn::ItemMod { attrs, .. }) | Item::Impl(syn::ItemImpl { attrs, .. })
                if is_test_only(attrs) => {}
            Item::Mod(module) => {
                self.scope.push(module.ident.to_string());
                self.children.extend(module.content.is_none().then(|| self.scope.join("/")));
                visit::visit_item_mod(self, module);
                self.scope.pop();
            }
            Item::Use(item) if self.reexports_child(item) => {}
            Item::Use(item) => self.add_use(&[], &item.tree),
            _ => visit::visit_item(self, item),
        }
    }

    fn visit_path(&mut self, path: &syn::Path) {
        self.add_path(&path.segments.iter().map(|it| it.ident.to_string()).collect::<Vec<_>>());
        visit::visit_path(self, path);
    }

    fn visit_macro(&mut self, call: &syn::Macro) {
        self.add_tokens(call.tokens.clone());
        visit::visit_macro(self, call);
    }

    fn visit_expr_method_call(&mut self, call: &syn::ExprMethodCall) {
        if let syn::Expr::Field(syn::ExprField { member: syn::Member::Named(field), .. }) =
            &*call.receiver
        {
            self.names.insert(format!("{field}.{}", call.method));
        }
        visit::visit_expr_method_call(self, call);
    }

    fn visit_field(&mut self, field: &syn::Field) {
        if matches!(field.vis, Visibility::Public(_)) {
            self.public_fields.extend(field.ident.iter().map(Ident::to_string));
        }
        visit::visit_field(self, field);
    }

    fn visit_ident(&mut self, name: &Ident) {
        self.names.insert(name.to_string());
    }

    /// The path in `pub(in crate::node)` is not an import.
    fn visit_visibility(&mut self, _: &Visibility) {}
}

#[test]
fn parser_finds_imports_after_test_module_and_in_macros() {
    let text = r#"
        #[cfg(test)] mod tests;
        #[cfg(test)] mod more { use crate::skipped; }
        use crate::{a::{self, B as C}, d::*};
        mod inline { use super::super::e; }
        fn f() { m!("crate::text", (surus_pure::g::h())); } // crate::comment
    "#;
    let expected = ["host/a", "host/a/B", "host/d/*", "host/node/e", "pure/g/h"];
    assert_eq!(Vec::from_iter(parse("host/node/x", text).imports), expected);
}
