//! Checks that no message inserts a value into a command without `surus_pure::quoting`.
use proc_macro2::{TokenStream, TokenTree};

use super::{assert_none, files_under, read};

/// The beginnings of the commands that messages advise.
const PROGRAMS: &str = "surus patronictl sudo systemctl journalctl kubectl helm psql pg_ctl \
                        pg_dropcluster chown chgrp chmod mkdir mv rm cp ln scp curl openssl SELECT \
                        ALTER CREATE DROP GRANT REINDEX";
/// The options of Surus whose value is a name or a path.
const OPTIONS: &str = "--candidate --leader --leader-is-down --demote --on --with --source \
                       --member --site --give-up --host --primary-slot-name --method --apply --dir \
                       --scenario";

/// Returns the string literals of `tokens`, without comments and inline test modules.
fn literals(tokens: TokenStream, found: &mut Vec<String>) {
    let mut previous = String::new();
    for token in tokens {
        match &token {
            TokenTree::Group(_) if ["#", "tests"].contains(&previous.as_str()) => {}
            TokenTree::Group(group) => literals(group.stream(), found),
            TokenTree::Literal(literal) => {
                let text = syn::parse_str::<syn::LitStr>(&literal.to_string());
                found.extend(text.ok().map(|text| text.value()));
            }
            _ => {}
        }
        previous = match token {
            // An inner attribute begins with `#!`.
            TokenTree::Punct(punct) if punct.as_char() == '!' && previous == "#" => previous,
            TokenTree::Group(_) => String::new(),
            other => other.to_string(),
        };
    }
}

/// Returns true if the format string `text` has a placeholder in a command.
fn bypasses_quoting(text: &str) -> bool {
    let is_in = |list: &str, word: &str| list.split_whitespace().any(|it| it == word);
    let is_command = |code: &str| code.split_once(' ').is_some_and(|it| is_in(PROGRAMS, it.0));
    let mut code = text.split('`').skip(1).step_by(2);
    let words: Vec<&str> = text.split([' ', '`']).collect();
    code.any(|code| is_command(code) && code.contains('{'))
        || words.windows(2).any(|pair| is_in(OPTIONS, pair[0]) && pair[1].starts_with('{'))
        || text.starts_with("surus ctl ") && text.contains('{')
        || text.contains("run ") && text.contains("('{")
}

#[test]
fn messages_quote_the_values_in_commands() {
    let mut files = files_under(&["src"], ".rs");
    files.retain(|path| !path.contains("test") && path != "src/pure/quoting.rs");
    assert_none(files.iter().flat_map(|path| {
        let mut found = Vec::new();
        literals(read(path).parse().expect("the file has valid tokens"), &mut found);
        found.retain(|text| bypasses_quoting(text));
        found.into_iter().map(move |text| format!("{path}: use `quoting` for the command: {text}"))
    }));
}

#[test]
fn value_in_a_command_is_detected() {
    for (text, expected) in [
        ("run `surus ctl reinit {scope} {}`", true),
        ("resume with --demote {name}", true),
        ("run SELECT pg_drop_replication_slot('{name}')", true),
        ("start {name}, or run `{command}` and `surus ctl resume`", false),
    ] {
        assert_eq!(bypasses_quoting(text), expected, "{text}");
    }
}
