//! The rules of the house, compiled.
//!
//! Each rule is a function from a file's name and text to complaints, tried on a small sinner below,
//! and then on every file. A rule that a file may break names the file, the place and the reason.
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

mod conformance;
mod demo;
mod dependencies;
mod fields;
mod incidents;
mod keys;
mod layers;
mod mutations;
mod purity;
mod service;
mod text;
mod versions;

use text::{code, functions, without_tests};

const FILE_LINES_MAX: usize = 600;
const FUNCTION_LINES_MAX: usize = 70;

/// Functions that may be longer: file, function, why.
const LONG_FUNCTIONS: &[(&str, &str, &str)] = &[];

/// What is left over from work and may not stay; the text is put together so as not to find itself.
fn leftovers() -> Vec<String> {
    ["dbg", "todo", "unimplemented"].map(|name| format!("{name}!")).to_vec()
}

// ---------------------------------------------------------------------------------------------
// The rules

fn has_a_head(file: &str, source: &str) -> Vec<String> {
    // Unit tests are about the module that stands above them.
    let head = source.starts_with("//!") || file.starts_with("src/") && file.ends_with("/tests.rs");
    if head {
        vec![]
    } else {
        vec![format!("{file}: begins without `//!`: say what it is and why")]
    }
}

fn is_short(file: &str, source: &str) -> Vec<String> {
    let lines = source.lines().count();
    let mut complaints = vec![];
    if lines > FILE_LINES_MAX {
        complaints.push(format!("{file}: {lines} lines; {FILE_LINES_MAX} do not pass: split it"));
    }
    for (name, line, lines) in functions(&code(source)) {
        let exempt = LONG_FUNCTIONS.iter().any(|(at, long, _)| (*at, *long) == (file, &name));
        if lines > FUNCTION_LINES_MAX && !exempt {
            complaints.push(format!("{file}:{line}: fn {name} has {lines} lines: divide it"));
        }
    }
    complaints
}

fn leaves_nothing_over(file: &str, source: &str) -> Vec<String> {
    let all = code(source);
    let own = code(without_tests(source));
    let mut complaints = vec![];
    for leftover in leftovers() {
        if all.contains(&leftover) {
            complaints.push(format!("{file}: `{leftover}` is left over"));
        }
    }
    let unwraps = own.lines().enumerate().filter(|(_, line)| line.contains(".unwrap()"));
    complaints.extend(unwraps.map(|(line, _)| {
        format!("{file}:{}: `unwrap`: say why it cannot be, with `expect`", line + 1)
    }));
    let program = code(source.split("mod tests {").next().unwrap_or(source));
    let is_for_tests = file.starts_with("src/sim/") || file.ends_with("tests.rs");
    if program.contains(".says(") && !is_for_tests {
        complaints.push(format!("{file}: `says`: without the feature `sim` only tests have it"));
    }
    complaints
}

/// Places of the machine that this was written on.
fn names_no_machine_path(file: &str, text: &str) -> Vec<String> {
    let mut complaints = vec![];
    for place in ["work", "root"] {
        let path = format!("/{place}/");
        let whole = |at: usize| {
            let before = text[..at].chars().next_back().unwrap_or(' ');
            !before.is_alphanumeric() && !"._-/}*".contains(before)
        };
        for (at, _) in text.match_indices(&path).filter(|&(at, _)| whole(at)) {
            let line = text[..at].matches('\n').count() + 1;
            complaints.push(format!("{file}:{line}: `{path}` is a place of one machine"));
        }
    }
    complaints
}

// ---------------------------------------------------------------------------------------------
// The rules on every file

fn home() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

fn below(directory: &str, ending: &str) -> Vec<PathBuf> {
    let mut found = vec![];
    let mut todo = vec![home().join(directory)];
    while let Some(at) = todo.pop() {
        for entry in fs::read_dir(&at).into_iter().flatten().flatten() {
            let path = entry.path();
            if path.is_dir() {
                todo.push(path);
            } else if path.extension().is_some_and(|end| end == ending) {
                found.push(path);
            }
        }
    }
    found.sort();
    found
}

fn every(directories: &[&str], rule: impl Fn(&str, &str) -> Vec<String>) {
    let mut complaints = vec![];
    for path in directories.iter().flat_map(|directory| below(directory, "rs")) {
        let name = path.strip_prefix(home()).expect("it was found below").display().to_string();
        let source = fs::read_to_string(&path).expect("a source file can be read");
        complaints.extend(rule(&name, &source));
    }
    assert!(complaints.is_empty(), "\n{}\n", complaints.join("\n"));
}

#[test]
fn every_file_says_what_it_is() {
    every(&["src", "tests", "statecharts"], has_a_head);
}

#[test]
fn files_and_functions_are_short() {
    every(&["src", "tests", "statecharts"], is_short);
}

#[test]
fn exemptions_are_needed() {
    for (file, function, _) in LONG_FUNCTIONS {
        let source = fs::read_to_string(home().join(file)).unwrap_or_default();
        let long = |(name, _, lines): &(String, usize, usize)| {
            name == function && *lines > FUNCTION_LINES_MAX
        };
        assert!(functions(&code(&source)).iter().any(long), "{file}: {function} is short by now");
    }
}

#[test]
fn nothing_is_left_over() {
    every(&["src", "statecharts"], leaves_nothing_over);
}

/// What runs is what is proved: the rules among flows stand in `pure/machine/stack.rs` only.
fn leaves_supervision_to_the_stack(file: &str, source: &str) -> Vec<String> {
    // A step of consensus is written by a closure, a flow's by a journal.
    let code = code(without_tests(source)).replace(".persist(|", "");
    let own = ["Machine::start(", "Machine::resume(", ".persist("];
    let is_driver = !["/fuzz/", "/made_up.rs", "tests.rs"].iter().any(|other| file.contains(other));
    let found = own.iter().filter(|call| is_driver && code.contains(**call));
    found.map(|call| format!("{file}: `{call}…)`: drivers run flows by a Frame")).collect()
}

#[test]
fn drivers_run_flows_by_the_stack() {
    every(&["src/host", "src/sim"], leaves_supervision_to_the_stack);
}

/// Who changes what an operation does on the real world finds its simulated twin under the same name.
#[test]
fn operations_of_both_worlds_have_the_same_files() {
    let names = |world: &str| -> Vec<String> {
        let files = below(&format!("src/{world}/operations"), "rs");
        let name =
            |path: &PathBuf| path.file_name().map(|name| name.to_string_lossy().into_owned());
        files.iter().filter_map(name).filter(|name| !name.ends_with("tests.rs")).collect()
    };
    assert_eq!(names("host"), names("sim"));
}

#[test]
fn charts_and_flows_are_one_to_one() {
    let stems = |files: Vec<PathBuf>| -> BTreeSet<String> {
        let stem = |path: &PathBuf| Some(path.file_stem()?.to_str()?.to_owned());
        files
            .iter()
            .filter_map(stem)
            .filter(|stem| !["mod", "any", "tests"].contains(&&**stem))
            .collect()
    };
    // A flow that is more than one file has a folder of its name beside it.
    let mut flows = below("src/pure/flow", "rs");
    flows.retain(|path| path.parent().is_some_and(|folder| folder.ends_with("flow")));
    assert_eq!(stems(below("statecharts", "json")), stems(flows));
}

#[test]
fn no_file_names_a_place_of_one_machine() {
    let listing = Command::new("git").arg("ls-files").current_dir(home()).output();
    let Some(listing) = listing.ok().filter(|listing| listing.status.success()) else {
        eprintln!("skipped: not a git checkout");
        return;
    };
    let names = String::from_utf8_lossy(&listing.stdout).into_owned();
    let texts = names.lines().filter_map(|name| Some((name, fs::read(home().join(name)).ok()?)));
    let complaints: Vec<String> = texts
        .flat_map(|(name, text)| names_no_machine_path(name, &String::from_utf8_lossy(&text)))
        .collect();
    assert!(complaints.is_empty(), "\n{}\n", complaints.join("\n"));
}

// ---------------------------------------------------------------------------------------------
// The rules on small sinners

#[track_caller]
fn caught(complaints: &[String], word: &str) {
    assert!(complaints.iter().any(|complaint| complaint.contains(word)), "{complaints:?}");
}

#[test]
fn sinners_are_caught() {
    caught(&has_a_head("x.rs", "// no head\n"), "without `//!`");
    caught(&is_short("x.rs", &"\n".repeat(FILE_LINES_MAX + 1)), "lines");
    let long = format!("fn short() {{}}\nfn f(a: [u8; 2]) {{\n{}}}\n", "a();\n".repeat(70));
    let complaints = is_short("x.rs", &long);
    assert_eq!(complaints, ["x.rs:2: fn f has 72 lines: divide it"]);
    caught(&leaves_nothing_over("x.rs", "fn f() { g().unwrap(); }"), "`unwrap`");
    caught(
        &leaves_nothing_over("x.rs", &format!("fn f() {{ {}() }}", leftovers()[1])),
        "left over",
    );
    caught(&leaves_nothing_over("x.rs", "fn f() { problem.says(\"x\"); }"), "`says`");
    let path = format!("see /{}/notes", "work");
    caught(&names_no_machine_path("x.md", &path), "one machine");
    assert!(names_no_machine_path("x.md", &format!("home/{}/x", "work")).is_empty());
}
