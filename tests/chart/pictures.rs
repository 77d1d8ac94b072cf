//! Tests the SVG images of charts, and keeps the generated documentation up to date.
use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;

use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use serde_json::{Map, Value, json};
use surus_pure::chart::{Chart, draw};
use surus_pure::flow::BUILT_IN;

fn built_in() -> impl Iterator<Item = Chart> {
    BUILT_IN.iter().map(|(_, json)| Chart::parse(json).expect("build.rs checked the chart"))
}

fn assert_up_to_date(path: &str, text: &str) {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join(path);
    if std::env::var_os("UPDATE").is_some() {
        fs::write(&file, text).expect("the file is writable");
    }
    let found = fs::read_to_string(&file).unwrap_or_default();
    assert!(found == text, "{path} is outdated: run UPDATE=1 cargo test --test chart");
}

#[test]
fn chart_readme_is_up_to_date() {
    let mut text = String::from(
        "# The flows\n\n`UPDATE=1 cargo test --test chart` generates this file from the charts \
         next to it. A chart is a subset of\nXState v5; `surus chart list|check|draw|step` works \
         on these and on any other file.\n\
         [Procedures](../docs/reference/procedures.md#notation-of-the-charts) explains the \
         pictures.\n",
    );
    for chart in built_in() {
        // The picture omits details, so the Mermaid text remains as the list of all transitions.
        let picture = format!(
            "![The statechart of the {0} flow](../docs/charts/{0}.svg)\n\n\
             <details><summary>All transitions</summary>\n\n```text\n",
            chart.id
        );
        let section = draw::section(&chart).replace("```mermaid\n", &picture);
        text += &format!("\n{}", section.replace("\n```\n", "\n```\n\n</details>\n"));
    }
    assert_up_to_date("statecharts/README.md", &text);
}

#[test]
fn pictures_in_manual_are_up_to_date() {
    for chart in built_in() {
        let svg = draw::svg(&chart, None).expect("a built-in chart can be laid out");
        assert_complete(&chart, &svg);
        assert_up_to_date(&format!("docs/charts/{}.svg", chart.id), &svg);
    }
}

/// Checks that the image has each state once, and one drawn edge for each connected pair of states.
fn assert_complete(chart: &Chart, svg: &str) {
    for row in chart.states.iter() {
        assert_eq!(svg.matches(&format!(r#"data-state="{}""#, row.name)).count(), 1, "{svg}");
    }
    let name = |state: usize| &chart.states[state].name;
    let pairs = chart.edges.iter().filter_map(|edge| Some((name(edge.source), name(edge.target?))));
    let pairs = BTreeSet::from_iter(pairs);
    assert_eq!(svg.matches("data-from").count(), pairs.len());
    for (from, to) in pairs {
        let attributes = format!(r#"data-from="{from}" data-to="{to}""#);
        let edge = svg.split("</g>").find(|group| group.contains(&attributes));
        assert!(edge.is_some_and(|edge| edge.contains("<polygon")), "{from} to {to}: {svg}");
    }
    for forbidden in ["<style", " style=", "<script", " id=", "NaN"] {
        assert!(!svg.contains(forbidden), "{forbidden}: {svg}");
    }
}

/// Returns a chart in which each state leads to the next one and to its `targets`, modulo the
/// number of states. State 0 is the parent of the states 1 to `children`.
fn chain(targets: &[Vec<usize>], children: usize) -> Chart {
    let is_child = |state: usize| (1..=children).contains(&state);
    let path = |state| format!("#chain.{}s{state}", if is_child(state) { "s0." } else { "" });
    let mut chart = json!({"id": "chain", "description": "A chain.", "initial": "s0"});
    for (state, others) in targets.iter().enumerate() {
        let all = others.iter().copied().chain([state + 1]).map(|to| to % targets.len());
        let on: Map<_, _> = all.map(|to| (format!("e{to}"), json!(path(to)))).collect();
        let parent = if is_child(state) { &mut chart["states"]["s0"] } else { &mut chart };
        parent["states"][format!("s{state}")] = json!({"description": "A state.", "on": on});
    }
    if children > 0 {
        chart["states"]["s0"]["initial"] = json!("s1");
    }
    Chart::parse(&chart.to_string()).expect("the chart is valid")
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 24,
        rng_seed: RngSeed::Fixed(1),
        ..ProptestConfig::default()
    })]

    #[test]
    fn picture_of_any_chart_is_complete(
        targets in prop::collection::vec(prop::collection::vec(0..12usize, 0..4), 4..12),
        children in 0..4usize,
    ) {
        let chart = chain(&targets, children);
        assert_complete(&chart, &draw::svg(&chart, None).expect("the chart is small"));
    }
}

#[test]
fn oversized_chart_is_not_laid_out() {
    let fault = draw::svg(&chain(&vec![vec![]; 101], 0), None).expect_err("the chart is too large");
    assert!(fault.problem.contains("more than 100 states"), "{fault}");
}

#[test]
fn only_large_chart_hides_labels_and_abbreviates_common_targets() {
    let svg = |states| draw::svg(&chain(&vec![vec![0]; states], 0), None).expect("a picture");
    let (small, large) = (svg(6), svg(20));
    assert!(!small.contains("hidden") && !small.contains("edge common"), "{small}");
    assert_eq!(large.matches("hidden").count(), large.matches("data-from").count());
    assert!(large.contains(r#"class="edge common" data-from="s9" data-to="s0""#), "{large}");
    assert!(large.contains(r#"class="edge" data-from="s9" data-to="s10""#), "{large}");
}

#[test]
fn description_is_escaped() {
    let mut chart = chain(&[vec![], vec![]], 0);
    chart.states.to_mut()[0].description = "<b a=\"&\">\u{0}\u{ffff}é".into();
    let svg = draw::svg(&chart, None).expect("a picture");
    assert!(svg.contains("<title>&lt;b a=&quot;&amp;&quot;&gt;  é</title>"), "{svg}");
}

#[test]
fn draw_command_highlights_last_state_of_selected_node() {
    let dir = tempfile::tempdir().expect("a directory");
    let row =
        |(at, node, to)| json!({"at": at, "node": node, "flow": "demote", "record": {"to": to}});
    let rows = [("1", "pg1", "stopping"), ("2", "pg1", "disarming"), ("3", "pg2", "unknown")];
    let history: Value = json!({"surus_history": 1, "transitions": rows.map(row)});
    fs::write(dir.path().join("dump"), history.to_string()).expect("the file is written");
    let draw = |args: &str| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_surus"));
        command.args(["chart", "draw", "demote"]).args(args.split_whitespace());
        let output = command.current_dir(dir.path()).output().expect("surus runs");
        let text = if output.status.success() { output.stdout } else { output.stderr };
        String::from_utf8_lossy(&text).into_owned()
    };
    for (args, expected) in [
        ("", "stateDiagram-v2"),
        ("--format svg", r#"class="state" data-state="disarming""#),
        ("--format svg --dump dump --node pg1", r#"class="state current" data-state="disarming""#),
        ("--format svg --dump dump --node pg2", "the chart has no state `unknown`"),
        ("--format svg --dump dump --node pg3", "no transition of the flow `demote` on `pg3`"),
        ("--format svg --dump dump", "select one of pg1, pg2 with --node"),
        ("--dump dump", "--dump requires --format svg"),
    ] {
        let text = draw(args);
        assert!(text.contains(expected), "{args}: {text}");
    }
}
