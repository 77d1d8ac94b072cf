//! Hides the words of a log line or of a program's output that are not known to be harmless.
//!
//! A word is harmless if the dump shows it elsewhere, or if it has the form of an ordinary word, a
//! small number, a time, an address, a WAL position or a path of such parts. A secret that has one
//! of these forms is recognized only by its context, or because the configuration contains it.
use std::collections::BTreeSet;
use std::net::Ipv6Addr;
use std::sync::LazyLock;

use regex_lite::Regex;

use crate::config::redact::HIDDEN;

/// The longest word that is too short to be a secret.
const SHORT_CHARS_MAX: usize = 3;
/// The longest ordinary word.
const WORD_CHARS_MAX: usize = 16;
/// The longest run of consonants in an ordinary word, and the longest abbreviation.
const CONSONANTS_MAX: usize = 4;
const ABBREVIATION_CHARS_MAX: usize = 5;
/// A passphrase usually has more hyphens.
const HYPHENS_MAX: usize = 2;
/// The words that show that the preceding number is a quantity, however large it is.
const UNITS: [&str; 4] = ["bytes", "commits", "ms", "s"];
/// Names whose capitalization looks random.
const PRODUCTS: [&str; 3] = ["PostgreSQL", "PgBouncer", "pgBackRest"];

static FORMATS: LazyLock<Regex> = LazyLock::new(|| {
    let formats = [
        r"-?\d{1,5}(\.\d{1,9})?(%|[kKMGT]?i?B|[mµn]?s|min|h|d)?",
        r"\d{1,3}(\.\d{1,3}){2,3}",
        r"[0-9A-F]{1,8}/[0-9A-F]{1,8}",
        r"0000[0-9A-F]{4}(\.history|000[0-9A-F]{13}(\.partial)?)",
        r"\d{4}-\d\d-\d\d(T[\d:.+Z-]{2,22})?",
        r"postgresql-\d{4}-\d\d-\d\d(_\d{6})?\.(log|csv|json)",
        r"\d\d:\d\d:\d\d[\d:.+-]{0,14}",
    ];
    Regex::new(&format!("^({})$", formats.join("|"))).expect("the tests cover this constant")
});

/// What a dump reveals about single words.
#[derive(Default)]
pub(super) struct Vocabulary {
    /// The names and IDs that the dump shows in its other fields.
    pub(super) known: BTreeSet<String>,
    /// The words of the hidden configuration values.
    pub(super) private: BTreeSet<String>,
}

impl Vocabulary {
    /// Filters a text that Surus or PostgreSQL has composed.
    pub(super) fn message(&self, text: &str) -> String {
        replace_words(text, is_separator, |before, word| {
            let is_id = word.chars().all(|c| c.is_ascii_hexdigit());
            let after = text[before.len() + word.len()..].strip_prefix(' ').unwrap_or_default();
            let next = after.split(|c: char| !c.is_alphabetic()).next().unwrap_or_default();
            let is_quantity = word.chars().all(|c| c.is_ascii_digit())
                && (UNITS.contains(&next) || before.ends_with(" lacks "));
            if is_quantity || is_id && before.ends_with("(request ") {
                return word.to_owned();
            }
            self.word(word, false, false)
        })
    }

    /// Filters a program's output, whose lines are separated by ` | `. It may also repeat the
    /// program's arguments and the commands that the program runs.
    pub(super) fn output(&self, text: &str) -> String {
        let filtered = |line: &str| {
            // `set -x` prints each command after one or more plus signs.
            let is_trace = line.trim_start_matches([':', ' ']).starts_with('+');
            replace_words(line, is_separator, |before, word| {
                let mut earlier = before.rsplit(is_separator).filter(|it| !it.is_empty());
                let previous = earlier.next().unwrap_or_default();
                let is_option = |it: &str| it.starts_with('-') && it.len() > 1;
                let follows_option = is_option(previous) && !previous.contains('=');
                let is_argument = follows_option || is_trace && !previous.ends_with('+');
                let is_quoted = [": \"", ": '"].iter().any(|it| before.ends_with(it));
                let is_value = is_argument || is_quoted || previous.ends_with('=');
                // A hidden command often contains such a verb, for example `restore`.
                let is_verb =
                    before.ends_with("could not ") || before.ends_with(" to ") && word == "restore";
                self.word(word, is_value && !is_option(word), !is_verb)
            })
        };
        text.split(" | ").map(filtered).collect::<Vec<_>>().join(" | ")
    }

    /// Returns the word or its replacement. An ordinary word is hidden if it is a value.
    fn word(&self, word: &str, is_value: bool, is_output: bool) -> String {
        let core = word.trim_end_matches(['.', ':', '!', '?', '…']);
        let end = &word[core.len()..];
        if self.known.contains(core) {
            return word.to_owned();
        }
        if let Some((name, value)) = core.split_once('=') {
            let value = self.part(value, true, is_output);
            return format!("{}={value}{end}", self.part(name, false, false));
        }
        self.part(core, is_value, is_output) + end
    }

    fn part(&self, part: &str, is_value: bool, is_output: bool) -> String {
        // The number is a port or a line number.
        let name = part.rsplit_once(':').filter(|(_, it)| is_format(it)).map_or(part, |it| it.0);
        if self.known.contains(part) || self.known.contains(name) {
            return part.to_owned();
        }
        // A hidden command line can contain the date of a recovery target.
        let is_date = || part.contains('-') && part.parse::<jiff::civil::Date>().is_ok();
        if is_output && self.private.contains(part) && !is_date() || part.contains("://") {
            return HIDDEN.to_owned();
        }
        if is_format(part) || is_format(name) || !is_value && is_ordinary(name) {
            return part.to_owned();
        }
        if !part.contains('/') || is_value && !part.starts_with('/') {
            return HIDDEN.to_owned();
        }
        let ends = part.match_indices('/').map(|(at, _)| at + 1);
        let known = ends.take_while(|end| self.shows_directory(&part[..*end])).last();
        let (directory, rest) = part.split_at(known.unwrap_or(0));
        let component = |name: &str| match name {
            // The distributions' paths have this name, and so do most hidden commands.
            "postgresql" | "postgresql.log" => name.to_owned(),
            _ => self.part(name, false, is_output),
        };
        let rest = Vec::from_iter(rest.split('/').map(component));
        format!("{directory}{}", rest.join("/"))
    }

    /// Returns true if the dump shows `directory`, which ends with a slash, or a path below it.
    fn shows_directory(&self, directory: &str) -> bool {
        let next = self.known.range(directory.to_owned()..).next();
        next.is_some_and(|path| path.starts_with(directory))
            || self.known.contains(directory.trim_end_matches('/'))
    }
}

/// Returns true if the form of a word or path suffices to show it.
pub(super) fn has_harmless_form(word: &str) -> bool {
    is_format(word) || word.split('/').all(|part| is_format(part) || is_ordinary(part))
}

fn is_format(word: &str) -> bool {
    word.chars().count() <= SHORT_CHARS_MAX
        || word.contains(|c: char| c.is_ascii_digit())
            && (FORMATS.is_match(word) || word.parse::<Ipv6Addr>().is_ok())
}

/// Returns true for ordinary words, which may be joined as in `pg_hba.conf` or `--dry-run`.
fn is_ordinary(word: &str) -> bool {
    let word = word.trim_start_matches('-');
    let is_word = |part: &str| {
        let humps = part.split(char::is_uppercase).skip(1);
        let is_capitalized = humps.map(str::len).all(|length| length >= 2);
        let consonants = part.split(|c: char| !c.is_ascii() || "aeiouyAEIOUY".contains(c));
        let is_pronounceable = consonants.map(str::len).all(|length| length <= CONSONANTS_MAX);
        part.chars().all(char::is_alphabetic)
            && part.chars().count() <= WORD_CHARS_MAX
            && (is_capitalized || !part.contains(char::is_lowercase))
            && (is_pronounceable || part.len() <= ABBREVIATION_CHARS_MAX)
    };
    PRODUCTS.contains(&word)
        || word.matches('-').count() <= HYPHENS_MAX && word.split(['_', '-', '.']).all(is_word)
}

pub(super) fn is_separator(c: char) -> bool {
    c.is_whitespace() || "\"'`()[]{},;|«»“”".contains(c)
}

/// Replaces each word with the result of `replace`, which also receives the preceding text.
pub(super) fn replace_words(
    text: &str,
    separates: fn(char) -> bool,
    replace: impl Fn(&str, &str) -> String,
) -> String {
    let (mut replaced, mut at) = (String::with_capacity(text.len()), 0);
    for piece in text.split_inclusive(separates) {
        let word = piece.trim_end_matches(separates);
        if !word.is_empty() {
            replaced.push_str(&replace(&text[..at], word));
        }
        replaced.push_str(&piece[word.len()..]);
        at += piece.len();
    }
    replaced
}

#[cfg(test)]
mod tests {
    use super::*;

    fn vocabulary() -> Vocabulary {
        Vocabulary { known: ["db-07".into()].into(), private: ["marzipan".into()].into() }
    }

    #[test]
    fn ordinary_errors_are_shown() {
        for text in [
            "the repository key has expired",
            "ERROR: [055]: unable to load info file '/var/lib/pgbackrest/backup.info'",
            "AccessDenied: PostgreSQL's timeline 3 ends at 0/7000060 (16MB, 0.5 s).",
            "could not connect to db-07:5432 or 10.0.0.1:5432 at 2026-01-31 07:05:00.123",
            "cp: cannot stat 'pg_wal/000000010000000000000003': No such file or directory",
            "restore.sh:12: ungültig | second line",
        ] {
            assert_eq!(vocabulary().output(text), text);
        }
    }

    #[test]
    fn fixed_texts_keep_words_of_hidden_commands() {
        let private = ["restore", "postgresql"].map(String::from).into();
        let vocabulary = Vocabulary { private, ..Vocabulary::default() };
        let text = "could not restore file; see /srv/raft/postgresql/postgresql.log";
        assert_eq!(vocabulary.output(text), text);
        let text = "no backup set found to restore in /etc/postgresql/15/main";
        assert_eq!(vocabulary.output(text), text);
        assert_eq!(vocabulary.output("restore postgresql"), "<secret> <secret>");
    }

    #[test]
    fn large_quantities_are_shown_only_in_own_messages() {
        let text = "the new leader lacks 120000 of n1's commits: 37000000 bytes in 100000 ms";
        assert_eq!(vocabulary().message(text), text);
        assert_eq!(vocabulary().message("47114711 seems wrong"), "<secret> seems wrong");
        assert_eq!(vocabulary().output("47114711 bytes"), "<secret> bytes");
    }

    #[test]
    fn other_words_are_hidden() {
        for (text, shown) in [
            ("key 9f2c41d7be0a8853 is wrong", "key # is wrong"),
            ("Vq7mLr2xTk, hunter2, app-secret-1, 47114711.", "#, #, #, #."),
            ("qzxkvbnmwp VqmLrxTkab correct-horse-battery-staple", "# # #"),
            ("GET https://example.com/hook failed", "GET # failed"),
            ("no /keys/AKIA5X7Q/file", "no /keys/#/file"),
            ("PHRASE=butterfly sshpass -p butterfly ssh", "PHRASE=# sshpass -p # ssh"),
            ("+ unlock butterfly | it failed", "+ unlock # | it failed"),
            ("invalid integer: \"alice\"", "invalid integer: \"#\""),
            ("marzipan is wrong", "# is wrong"),
        ] {
            let shown = shown.replace('#', HIDDEN);
            assert_eq!(vocabulary().output(text), shown);
            assert_eq!(vocabulary().output(&shown), shown);
        }
    }

    #[test]
    fn own_paths_dates_addresses_and_request_ids_are_shown() {
        let known = ["/srv/pg15a/main".to_owned()].into();
        let vocabulary = Vocabulary { known, private: ["2026-01-31".to_owned()].into() };
        let text =
            "/srv/pg15a/main/log/postgresql-2026-01-31_070500.log 2026-01-31 ::ffff:10.0.0.3";
        assert_eq!(vocabulary.output(text), text);
        assert_eq!(vocabulary.output("/srv/pg15a/AKIA5X7Q"), "/srv/pg15a/<secret>");
        assert_eq!(
            vocabulary.message("(request 9f2c41d7) 9f2c41d7"),
            "(request 9f2c41d7) <secret>"
        );
    }
}
