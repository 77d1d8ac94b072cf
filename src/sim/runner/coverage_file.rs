//! Stores the covered chart steps in a file, so that coverage accumulates across commands.
use std::collections::BTreeSet;
use std::io::{Error, ErrorKind};
use std::path::Path;

use super::coverage::CoveredStep;
use crate::input_file::{TEXT_BYTES_MAX, read_limited};
use surus_pure::flow::BUILT_IN;
use surus_pure::input::decode;

/// Adds these steps to the file, which need not exist, and returns all steps that it now contains.
///
/// # Errors
/// Returns an error if the file cannot be read or written, or has other content.
pub fn add(file: &Path, walked: &BTreeSet<CoveredStep>) -> Result<BTreeSet<CoveredStep>, Error> {
    let text = match read_limited(file, TEXT_BYTES_MAX) {
        Err(error) if error.kind() == ErrorKind::NotFound => String::new(),
        bytes => decode(&bytes?).map_err(Error::other)?,
    };
    let old: Result<BTreeSet<CoveredStep>, Error> =
        text.lines().enumerate().map(|(at, line)| read(at + 1, line)).collect();
    let all: BTreeSet<CoveredStep> = old?.union(walked).cloned().collect();
    let line = |(flow, from, to): &CoveredStep| format!("{flow}\t{from}\t{to}\n");
    std::fs::write(file, all.iter().map(line).collect::<String>())?;
    Ok(all)
}

fn read(number: usize, line: &str) -> Result<CoveredStep, Error> {
    let fields: Vec<&str> = line.split('\t').collect();
    let known = |id: &str| BUILT_IN.iter().map(|(flow, _)| *flow).find(|flow| *flow == id);
    match fields[..] {
        [id, from, to] if known(id).is_some() => {
            Ok((known(id).unwrap_or_default(), from.to_owned(), to.to_owned()))
        }
        _ => Err(Error::other(format!("line {number} is not a chart step: `{line}`"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steps_accumulate_and_foreign_file_is_untouched() {
        let dir = std::env::temp_dir().join(format!("walked{}", std::process::id()));
        let step = |to: &str| ("node", String::from("deciding"), String::from(to));
        std::fs::remove_file(&dir).ok();
        add(&dir, &[step("leading")].into()).expect("the file is written");
        let all = add(&dir, &[step("building")].into()).expect("the file is written");
        assert_eq!(all, [step("leading"), step("building")].into());
        std::fs::write(&dir, "node\tdeciding\tleading\nsomething else").expect("written");
        let error = add(&dir, &all).expect_err("the file is not a coverage file").to_string();
        assert_eq!(error, "line 2 is not a chart step: `something else`");
        assert!(std::fs::read_to_string(&dir).is_ok_and(|text| text.ends_with("else")));
        std::fs::remove_file(&dir).ok();
    }
}
