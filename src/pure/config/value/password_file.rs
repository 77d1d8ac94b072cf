//! Supports a `password_file` key as an alternative to each `password`, so that the configuration
//! can be readable by users who must not know the password (SEC-35).
//!
//! The host reads the files and passes their contents along with the environment, under the name
//! that [`variable`] returns.
use std::collections::BTreeMap;

use serde_json::Value;

use crate::config::parse::diagnostics::{Fault, Report};
use crate::config::parse::entries::Entries;
use crate::config::parse::tree::{Kind, Node, join};

/// Sections with passwords.
const SECTIONS: [&str; 8] = [
    "raft",
    "pgbouncer",
    "restapi.authentication",
    "restapi.users",
    "ctl.authentication",
    "postgresql.authentication.superuser",
    "postgresql.authentication.replication",
    "postgresql.authentication.rewind",
];
const KEYS: [&str; 2] = ["password", "password_previous"];

/// Returns the name under which a file's content is stored among the environment variables. It
/// contains a space, so it cannot collide with a real variable.
pub fn variable(file: &str) -> String {
    format!("file {file}")
}

/// Returns the password files that the configuration refers to, with the paths as written.
pub(crate) fn named(mut tree: Node) -> Vec<String> {
    let mut found = Vec::new();
    for_each_password_file(&mut tree, &mut |_, _, node| found.extend(text(node)));
    found
}

/// Replaces each password file name with the password that the file contains.
pub(crate) fn apply(tree: &mut Node, env: &BTreeMap<String, String>, report: &Report) {
    for_each_password_file(tree, &mut |path, has_password, node| {
        let file = text(node).unwrap_or_default();
        let content = env.get(&variable(&file)).map(|text| text.trim_end_matches(['\n', '\r']));
        let why = match content {
            _ if has_password => {
                "is set together with the password itself; remove one of them".into()
            }
            None => format!("could not read `{file}`; check the path and its permissions"),
            Some("") => format!("`{file}` is empty; write the password into it"),
            Some(_) => String::new(),
        };
        node.kind =
            Kind::Scalar(content.filter(|_| why.is_empty()).map_or(Value::Null, Value::from));
        if !why.is_empty() {
            report.fault(Fault::new(&node.place, path, why));
        }
    });
}

fn text(node: &Node) -> Option<String> {
    node.value().as_str().map(str::to_owned)
}

/// Calls `act` for each password file key with its path, a flag that is true if the password itself
/// is also set, and its value. Afterwards renames the key to that of the password.
fn for_each_password_file(tree: &mut Node, act: &mut dyn FnMut(&str, bool, &mut Node)) {
    for section in SECTIONS {
        let found = section.split('.').try_fold(&mut *tree, |node, key| node.get_mut(key));
        match found.map(|node| &mut node.kind) {
            Some(Kind::List(items)) => {
                items.iter_mut().for_each(|item| in_section(item, section, act))
            }
            Some(Kind::Map(entries)) => in_map(entries, section, act),
            _ => {}
        }
    }
}

fn in_section(node: &mut Node, section: &str, act: &mut dyn FnMut(&str, bool, &mut Node)) {
    if let Kind::Map(entries) = &mut node.kind {
        in_map(entries, section, act);
    }
}

fn in_map(entries: &mut Entries<Node>, section: &str, act: &mut dyn FnMut(&str, bool, &mut Node)) {
    for key in KEYS {
        let name = format!("{key}_file");
        if entries.find(&name).is_none_or(Node::is_null) {
            continue;
        }
        let has_password = entries.remove(key).is_some_and(|node| !node.is_null());
        if let Some(mut node) = entries.remove(&name) {
            act(&join(section, &name), has_password, &mut node);
            entries.insert(key.to_owned(), node);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{Config, Secret, load, named_password_files};

    const TEXT: &str = "scope: s\nname: n\nraft: {data_dir: /r, self_addr: 127.0.0.1:2380, password_file: /a}\n\
        restapi:\n  listen: 127.0.0.1\n  authentication: {username: boss, password_file: rest}\n  \
        users: [{name: x, password_file: /b}]\n";

    fn read(text: &str, files: &[(&str, &str)]) -> Result<Config, String> {
        let env = files.iter().map(|(file, text)| (variable(file), (*text).to_owned())).collect();
        load("surus.yml".as_ref(), text, &env)
            .map_err(|faults| faults.iter().map(|it| format!("{it}\n")).collect())
    }

    /// Spec: SEC-35.
    #[test]
    fn passwords_are_read_from_password_files() {
        assert_eq!(named_password_files(&[("f".into(), TEXT.into())]), ["/a", "rest", "/b"]);
        let files = [("/a", "0123456789abcdef\n"), ("rest", " two words "), ("/b", "b\r\n")];
        let config = read(TEXT, &files).expect("the file is valid");
        assert_eq!(config.warnings, Vec::<String>::new());
        assert_eq!(config.raft.password, Some(Secret("0123456789abcdef".into())));
        let logins: Vec<_> =
            config.restapi.logins().map(|(login, _)| login.password.clone()).collect();
        assert_eq!(logins, [" two words ", "b"].map(|text| Some(Secret(text.into()))));
    }

    /// Spec: SEC-35.
    #[test]
    fn missing_or_empty_password_file_is_an_error() {
        let errors = read(TEXT, &[("/a", "\n")]).expect_err("no password is available");
        assert!(errors.contains("surus.yml:3: raft.password_file: `/a` is empty"), "{errors}");
        assert!(
            errors.contains("restapi.authentication.password_file: could not read `rest`"),
            "{errors}"
        );
        let both = TEXT.replace("username: boss", "username: boss, password: geheim");
        let errors =
            read(&both, &[("/a", "x"), ("rest", "x"), ("/b", "x")]).expect_err("both keys are set");
        assert!(
            errors.contains("together with the password itself") && !errors.contains("geheim"),
            "{errors}"
        );
    }
}
