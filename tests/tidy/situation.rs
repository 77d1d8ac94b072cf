//! Checks that the daemon and the simulator deliver the situation as `SituationBuilder` builds it.
//!
//! A rule that one driver applies to the finished situation is missing from the other driver.
use super::{assert_none, files_under, read};

/// The code with which a driver would obtain a situation that it can change.
const EDITS: &[&str] =
    &["mut Situation", "mut Built", "mut situation", "mut built", "..situation", "..built"];

/// Returns the first edit in the code that precedes the unit tests.
fn find_edit(source: &str) -> Option<&'static str> {
    let code = source.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default();
    let is_in_name = |next: char| next.is_alphanumeric() || next == '_';
    let occurs = |edit: &&str| {
        let mut rests = code.split(*edit).skip(1);
        rests.any(|rest| !rest.starts_with(is_in_name))
    };
    EDITS.iter().copied().find(occurs)
}

#[test]
fn drivers_do_not_edit_the_situation() {
    let mut files = files_under(&["src/host", "src/sim/driver"], ".rs");
    files.retain(|file| !file.ends_with("tests.rs"));
    assert_none(files.iter().filter_map(|file| {
        let edit = find_edit(&read(file))?;
        Some(format!("{file} contains `{edit}`; add the rule to `SituationBuilder::build` instead"))
    }));
}

#[test]
fn edit_is_distinguished_from_read() {
    assert_eq!(find_edit("fn restrict(current: &mut Situation) {}"), Some("mut Situation"));
    assert_eq!(find_edit("let mut built = builder.build(inputs);"), Some("mut built"));
    assert_eq!(find_edit("fn send(builder: &mut SituationBuilder, current: &Situation) {}"), None);
}
