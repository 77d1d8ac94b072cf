//! Splits a configured command line into arguments.

/// Splits a command line by shell rules. As in Patroni, `#` does not start a comment, so a callback
/// can be given a channel such as `#alerts`. A backslash at the end of a line continues the line.
/// Returns `None` for an unterminated quote or a trailing backslash.
pub fn split(command: &str) -> Option<Vec<String>> {
    let (mut words, mut word, mut quote) = (Vec::new(), None::<String>, None);
    let mut rest = command.chars();
    while let Some(letter) = rest.next() {
        match (quote, letter) {
            (None, ' ' | '\t' | '\r' | '\n') => words.extend(word.take()),
            (None, '"' | '\'') => {
                quote = Some(letter);
                word.get_or_insert_default();
            }
            (Some(open), _) if letter == open => quote = None,
            (None | Some('"'), '\\') => match rest.next()? {
                '\n' => {}
                next => {
                    let word = word.get_or_insert_default();
                    if quote.is_some() && !matches!(next, '"' | '\\' | '$' | '`') {
                        word.push(letter);
                    }
                    word.push(next);
                }
            },
            _ => word.get_or_insert_default().push(letter),
        }
    }
    words.extend(word);
    quote.is_none().then_some(words)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_are_split_by_shell_rules_without_comments() {
        for (command, wanted) in [
            ("/notify.sh --to #alerts x#y", vec!["/notify.sh", "--to", "#alerts", "x#y"]),
            (" sh -c 'echo \"a b\" # c'\n", vec!["sh", "-c", "echo \"a b\" # c"]),
            (r#"a\ b "c \"d\" \n" '' e"f"'g'"#, vec!["a b", r#"c "d" \n"#, "", "efg"]),
            ("a \\\n  b", vec!["a", "b"]),
            ("", vec![]),
        ] {
            let wanted: Vec<String> = wanted.into_iter().map(str::to_owned).collect();
            assert_eq!(split(command), Some(wanted), "{command}");
        }
        assert_eq!([split("a 'b"), split("a \"b"), split("a \\")], [None, None, None]);
    }
}
