//! The examples that the help, the man pages and the reference show.
//!
//! In `examples.txt`, a line `[COMMAND]` starts the section of a command. Each example in it is a
//! `#` comment followed by one command line, which may be continued with a backslash.

const TABLE: &str = include_str!("examples.txt");

/// Returns every command name, such as `surus ctl list`, with the text of its examples.
pub(super) fn all() -> impl Iterator<Item = (&'static str, &'static str)> {
    TABLE
        .split("\n\n")
        .filter_map(|section| section.trim_end().strip_prefix('[')?.split_once("]\n"))
}

/// Returns the text of a command's examples, which is empty if it has none.
pub(super) fn of(command: &str) -> &'static str {
    all().find(|(name, _)| *name == command).map_or("", |(_, text)| text)
}
