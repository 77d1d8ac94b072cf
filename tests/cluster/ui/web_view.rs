//! Watches a cluster in the browser through a failover and a replica build, and then opens its dump.
use std::fs;
use std::process::Command;

use serde_json::{Value, json};

use super::browser::{Browser, HOME, RIGHT};
use crate::admin::scripts::plain_script;
use crate::harness::cluster::{Cluster, Spec, wait_until};
use crate::harness::http;
use crate::harness::node::Node;

/// The name of one member, which the page must show as text.
const MARKUP: &str = "<img onerror=alert(1)>";

/// Returns the selector of the elements that match `selector` and belong to a member.
fn of(selector: &str, member: &str) -> String {
    format!("{selector}[data-member=\"{member}\"]")
}

/// Selects a member, and waits until its chart of `flow` highlights `state`.
#[track_caller]
fn expect_state(browser: &Browser, member: &str, flow: &str, state: &str) {
    browser.click(&of("#members button", member));
    let chart = format!("{} .flow[data-flow={flow}]", of("#flows", member));
    browser.wait_for(&format!("{chart} svg .state.current[data-state={state}]"));
}

#[track_caller]
fn assert_names_are_text_and_console_is_empty(browser: &Browser) {
    let names = browser.texts(".member .name");
    assert!(names.len() == 3 && names.iter().any(|name| name == MARKUP), "{names:?}");
    assert_eq!(browser.texts("img"), [""; 0]);
    assert_eq!(browser.console(), json!([]));
}

#[test]
fn page_shows_failover_replica_build_and_dump() {
    let Some(browser) = Browser::start() else { return };
    let Some(mut cluster) = Cluster::plan(Spec::steady()) else { return };
    cluster.nodes[2].name = MARKUP.into();
    cluster.edit(2, &json!({ "name": MARKUP }));
    cluster.numbers().into_iter().for_each(|k| cluster.start(k));
    let old = cluster.wait_settled(120);
    wait_until("three voters", 60, || {
        let members = http::get_json(&cluster.nodes[old].rest(), "/members").unwrap_or_default();
        members["can_lose"] == 1
    });
    let watched = cluster.others(old)[0];
    browser.open(&format!("http://{}/ui", cluster.nodes[watched].rest()));
    for (k, node) in cluster.nodes.iter().enumerate() {
        expect_state(&browser, &node.name, "node", if k == old { "leading" } else { "following" });
        // Gossip has only the state. The rest comes from the member's REST API.
        browser.wait_for(".flow .waiting");
    }
    browser.wait_for(&format!("#arrows .link[data-from=\"{}\"]", cluster.nodes[old].name));

    let new = watch_failover(&browser, &mut cluster, old);
    watch_replica_build(&browser, &mut cluster, old);
    assert_names_are_text_and_console_is_empty(&browser);

    open_dump(&browser, &cluster, new);
    step_through_history(&browser, &cluster.nodes[old].name);
    assert_names_are_text_and_console_is_empty(&browser);

    // The policy blocks markup, and the console reports that.
    browser.run("try { document.body.innerHTML = arguments[0] } catch {}", &[MARKUP]);
    assert_eq!(browser.texts("img"), [""; 0]);
    wait_until("a console message", 30, || browser.console() != json!([]));

    watch_loss_of_connection(&browser, &mut cluster, old);
}

/// Opens a section of the page, and kills the member that serves it.
fn watch_loss_of_connection(browser: &Browser, cluster: &mut Cluster, k: usize) {
    let is_on_screen = |selector: &str| {
        browser.wait_for(selector);
        let script = "const box = document.querySelector(arguments[0]).getBoundingClientRect(); \
                      return box.bottom > 0 && box.top < innerHeight";
        browser.run(script, &[selector]) == true
    };
    browser.open(&format!("http://{}/ui/#statecharts", cluster.nodes[k].rest()));
    assert!(is_on_screen("body[data-source=live] #members") && !is_on_screen("h1"));
    cluster.nodes[k].kill();
    assert!(is_on_screen("#connection[data-status=lost]"));
}

/// Kills the primary, and returns its successor.
fn watch_failover(browser: &Browser, cluster: &mut Cluster, old: usize) -> usize {
    cluster.nodes[old].kill();
    let old_name = &cluster.nodes[old].name;
    browser.wait_for(&format!("{} .age", of(".member.stale", old_name)));
    let new = cluster.wait_writable(120);
    let name = &cluster.nodes[new].name;
    browser.wait_for(&of(".member[data-role=primary]", name));
    expect_state(browser, name, "node", "leading");
    browser.wait_for(".state.visited[data-state=promoting]");
    browser.click("svg .state[data-state=leading]");
    browser.wait_for(".details[data-state=leading] .transition");

    browser.wait_for(&format!("{} .phase[data-phase=lease_over]", of(".lane", old_name)));
    browser.wait_for(&format!("{} .phase[data-phase=promoted]", of(".lane", name)));
    browser.wait_for(&of(".verdict[data-outcome=chosen]", name));
    assert_eq!(browser.texts("#change-title"), [format!("failover from {old_name} to {name}")]);
    assert_eq!(browser.texts(".lane").len(), 3);
    let phases = browser.texts(".lane .phase");
    assert!(phases.iter().all(|phase| phase.ends_with("ms")), "{phases:?}");
    new
}

/// Restarts a node without data. Its first replica method runs until the test opens a gate.
fn watch_replica_build(browser: &Browser, cluster: &mut Cluster, k: usize) {
    let gate = cluster.root().join("gate");
    let script = format!("until [ -e {} ]; do sleep 0.2; done; exit 1", gate.display());
    let command = plain_script(&cluster.root(), "gated.sh", &script);
    let methods = ["gated", "basebackup"];
    let file = json!({"create_replica_methods": methods, "gated": {"command": command}});
    cluster.edit(k, &json!({ "postgresql": file }));
    cluster.nodes[k].wipe_data();
    cluster.start(k);
    let name = &cluster.nodes[k].name;
    expect_state(browser, name, "node", "building");
    expect_state(browser, name, "replica_build", "copying");
    browser.wait_for(&format!("{} .build progress", of(".member", name)));
    fs::write(gate, "").expect("open the gate");
    expect_state(browser, name, "node", "following");
    browser.wait_for(&format!("#arrows .link.async[data-to=\"{name}\"]"));
}

/// Exports the dumps of all members, and opens the file.
fn open_dump(browser: &Browser, cluster: &Cluster, primary: usize) {
    let (dump, page) = (cluster.root().join("dump.json"), cluster.root().join("dump.html"));
    let (code, text) = cluster.surus(&["dump", "--all", "-f", "json", "-c"], primary);
    assert_eq!(code, 0, "{text}");
    fs::write(&dump, text).expect("write the dump");
    let status = Command::new(Node::program()).arg("view").arg(dump).arg("-o").arg(&page).status();
    assert!(status.expect("surus runs").success());
    let html = fs::read_to_string(&page).expect("read the page");
    assert!(!html.contains("geheim") && !html.contains(MARKUP));
    let finding =
        json!({"severity": "warning", "id": "a", "member": "m", "sentence": "/m is full"});
    let html = html.replacen("\"findings\":[", &format!("\"findings\":[{finding},"), 1);
    fs::write(&page, html).expect("write the page");
    browser.open(&format!("file://{}", page.display()));
    browser.wait_for(".finding");
    assert_eq!(browser.texts(".finding p")[0], "m: /m is full");
    browser.wait_for("body[data-source=dump] .lane .phase");
    browser.wait_for("#entries [data-of=cluster][data-severity=warning]");
    browser.wait_for("#entries.without-flows [data-severity][aria-current]");
    browser.click("#problem-list li:last-child a");
    browser.wait_for("#entries [data-severity] ~ [data-severity][aria-current]");
    browser.click("#show-transitions");
    browser.wait_for("#entries:not(.without-flows) [data-of=flow]");
    expect_state(browser, &cluster.nodes[primary].name, "node", "leading");
}

/// Checks that the highlight follows every recorded transition, and that the primary `killed` is
/// not shown as the leader when its successor is promoted.
fn step_through_history(browser: &Browser, killed: &str) {
    let data: Value = browser.texts("#data")[0].parse().expect("JSON");
    let steps = data["history"].as_array().expect("a list");
    assert!(steps.iter().any(|step| step["flow"] == "promote" && step["to"] == "promoted"));
    for (index, step) in steps.iter().enumerate() {
        // A key press takes much longer than a click, so only the first steps use the keyboard.
        match index {
            0 => browser.press("#step", HOME),
            1..4 => browser.press("#step", RIGHT),
            _ => browser.click("#next"),
        }
        let [member, flow, to] = ["member", "flow", "to"].map(|key| step[key].as_str().expect(key));
        let state = format!(".flow[data-flow={flow}] .state.current[data-state={to}]");
        browser.wait_for(&format!("{} {state}", of("#flows", member)));
        if (flow, to) == ("promote", "promoted") && member != killed {
            let shown = browser.texts(&format!("{} span", of("#members button", killed)));
            assert_eq!(shown, ["down or unreachable"]);
        }
    }
}
