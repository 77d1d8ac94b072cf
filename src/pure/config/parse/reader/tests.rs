use super::*;
use std::sync::Arc;

fn faults_of(text: &str, read: impl Fn(&Section)) -> Vec<String> {
    let report = Report::default();
    let node = crate::config::parse::yaml::parse(&Arc::from("f"), text, &report).expect("YAML");
    read(&Section::top(&node, &report));
    report.finish().0.iter().map(Fault::to_string).collect()
}

#[test]
fn all_type_errors_are_reported_with_their_line() {
    let text = "a: [1]\nb: maybe\nc: many\nd: x\ne: {}\nf: -3\ng: 8008\n";
    let faults = faults_of(text, |top| {
        top.text("a");
        top.flag("b");
        top.integer("c", Some("s"), 0);
        top.lines("d");
        top.address("e", 1);
        top.integer("f", None, 0);
        top.listening_address("g", 1);
    });
    let expected = [
        "f:1: a: must be a string, but is a list",
        "f:2: b: must be true or false, but is a string",
        "f:3: c: must be an integer (in s, or with a unit), but is a string",
        "f:4: d: must be a list (one `- …` line for each entry), but is a string",
        "f:5: e: must be a string, but is a map",
        "f:6: f: must be at least 0, but is -3",
        "f:7: g: `8008` is not an address; write HOST:PORT, for example 10.0.0.1:1",
    ];
    assert_eq!(faults, expected);
}

/// Source: patroni/patroni#2888.
#[test]
fn commented_out_list_item_is_skipped() {
    let faults = faults_of("a:\n  - x\n  - # y\n  - z\n", |top| {
        assert_eq!(top.lines("a").expect("a list"), ["x", "z"]);
    });
    assert_eq!(faults, [""; 0]);
}

#[test]
fn missing_key_is_reported_at_its_section() {
    let faults = faults_of("x: 1\ns:\n  a: 1\n", |top| {
        top.child("s").required_text("b", "word");
    });
    assert_eq!(faults, ["f:2: s.b: is missing; add, for example, `b: word`"]);
}
