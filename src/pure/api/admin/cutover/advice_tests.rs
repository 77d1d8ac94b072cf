//! Follows the advice of `list`, `why` and `doctor` in every state of a restore or major upgrade.
use std::collections::BTreeSet;

use serde_json::{Map, Value, json};

use super::tests::Seen;
use super::*;
use crate::api::admin::{reinit, switchover};
use crate::api::members;
use crate::cluster::cutover::Restored;
use crate::cluster::cutover::tests::{promote, propose, three};
use crate::cluster::facts::BuildProgress;
use crate::cluster::state::command::Command;
use crate::cluster::state::{ClusterState, Status};
use crate::doctor::cluster_findings;
use crate::postgres::wal::lsn::Lsn;
use crate::view::View;
use crate::why;

/// Returns the steps that an operator or a member could propose, whether or not they apply.
fn steps(state: &ClusterState) -> Vec<Step> {
    let Some(record) = state.cutover() else {
        let restore =
            |is_drill| Job::Restore(Restore { timeline: 1, is_drill, ..Restore::default() });
        let upgrade = Job::Upgrade(Upgrade { reserve: Some("n2".into()), ..Upgrade::default() });
        let jobs = [(restore(false), "n2"), (restore(true), "n2"), (upgrade, "n1")];
        return jobs.map(|(job, member)| Step::Start { job, member: member.into() }).into();
    };
    let epoch = state.lease.as_ref().map(|lease| lease.epoch);
    let reserve = if record.converts() { Some("n2") } else { state.leader() };
    let mut steps = vec![
        Step::Accept,
        Step::Cancel,
        Step::Finish,
        Step::Archived,
        Step::Withdrawn,
        Step::Restored(Restored { timeline: 2, ..Restored::default() }),
        Step::Released { copy: 9 },
        Step::Switch { epoch, reserve: reserve.map(String::from) },
        Step::Failed { problem: "it failed".into() },
        Step::Returned,
    ];
    steps.extend(record.converts().then(|| Step::Staged { system_identifier: "8".into() }));
    steps.extend((record.switches < 2 && epoch.is_some()).then_some(Step::Undo));
    steps
}

/// Returns every state that steps, promotions and refreshes lead to from `first`.
fn reachable(first: ClusterState) -> Vec<ClusterState> {
    let (mut found, mut known, mut open) = (Vec::new(), BTreeSet::new(), vec![first]);
    while let Some(state) = open.pop() {
        let key = state.cutover().map(|it| {
            let (successor, origin) = (&it.successor, it.origin.as_ref().map(|it| &it.member));
            let progress = (it.stage, it.switches, it.is_catching_up, &it.outdated, &it.drill);
            format!("{:?}", (it.job.noun(), progress, successor, origin, state.leader()))
        });
        if !known.insert(key) {
            continue;
        }
        let version = state.cutover().map_or(0, |it| it.version);
        let mut changes =
            Vec::from_iter(steps(&state).into_iter().map(|it| Change::new(version, it)));
        match state.origin() {
            Some(origin) if state.lease.is_some() => {
                changes.extend((1..=3).map(|id| {
                    Change::new(origin.index, Step::Refreshed { member: format!("n{id}") })
                }))
            }
            Some(origin) => {
                let (mut next, (id, _)) =
                    (state.clone(), state.member_named(&origin.member).expect("a member"));
                promote(&mut next, id, 1);
                open.push(next);
            }
            None => {}
        }
        for change in changes {
            let mut next = state.clone();
            if propose(&mut next, Command::Cutover(Change { extended: true, ..change })).is_empty()
            {
                open.push(next);
            }
        }
        found.extend(state.cutover().is_some().then_some(state));
    }
    found
}

/// Returns the views of `state` with each member down, with and without a lease, lag and a pause.
fn circumstances(state: &ClusterState) -> Vec<Seen> {
    let holder = state.lease.as_ref().map(|lease| lease.holder);
    let mut variants = Vec::from([vec![], vec![1], vec![2], vec![3]].map(|it| (state.clone(), it)));
    for (holder, lag) in holder.into_iter().flat_map(|id| [(id, 0), (id, 1 << 30)]) {
        let status = Status { optime: Lsn(lag), timeline: state.timelines.newest().unwrap_or(1) };
        variants.push((ClusterState { lease: None, status, ..state.clone() }, vec![holder]));
    }
    for (mut state, down) in variants.clone() {
        if set_pause(&mut state, true) {
            variants.push((state, down));
        }
    }
    variants.iter().map(|(state, down)| with_failing_builds(Seen::of(state, down))).collect()
}

fn set_pause(state: &mut ClusterState, pause: bool) -> bool {
    propose(state, Command::PatchConfig { patch: json!({"pause": pause}) }).is_empty()
}

/// Gives the members that catch up the faults whose usual remedy is a request to them.
fn with_failing_builds(mut seen: Seen) -> Seen {
    let View { cluster, facts, .. } = &mut seen.view;
    for report in facts.values_mut().filter(|it| cluster.is_outdated(&it.facts.name)) {
        let build = BuildProgress {
            problem: "no route".into(),
            next_attempt_s: Some(5),
            ..BuildProgress::default()
        };
        report.facts.build = cluster.lease.is_some().then(|| build.into());
    }
    seen
}

/// Returns each piece of advice that `list`, `why` and `doctor` give.
fn advice_in(snapshot: &Snapshot) -> Vec<String> {
    let next = status(snapshot).and_then(|progress| progress.next);
    let outage = why::explain(snapshot, true).no_primary.map(|outage| outage.remedy);
    let findings = cluster_findings(snapshot).into_iter().map(|finding| finding.remedy);
    next.into_iter().chain(outage).chain(findings).collect()
}

/// Returns the commands in `text`. Options alone continue the previous command.
fn commands(text: &str) -> Vec<Vec<&str>> {
    let mut found: Vec<Vec<&str>> = Vec::new();
    for quoted in text.split('`').skip(1).step_by(2) {
        let previous = found.last().filter(|_| quoted.starts_with("--")).into_iter().flatten();
        let stem = previous.copied().take_while(|word| !word.starts_with("--"));
        let words = stem.chain(quoted.split(' ')).collect();
        found.push(words);
    }
    found
}

fn object(value: &Value) -> Map<String, Value> {
    value.as_object().cloned().unwrap_or_default()
}

/// Sends the request of a command as `surus ctl` would, and returns the refusal.
fn run(seen: &Seen, words: &[&str]) -> Result<(), String> {
    let snapshot = seen.snapshot();
    match words[1..] {
        ["doctor"] | ["ctl", "list" | "why"] | ["ctl", "members", "replace", ..] => Ok(()),
        ["ctl", "edit-config", "-s", "synchronous_mode_strict=false"] => {
            let command = Command::PatchConfig { patch: json!({"synchronous_mode_strict": false}) };
            let refusal = propose(&mut seen.view.cluster.clone(), command);
            if refusal.is_empty() { Ok(()) } else { Err(refusal) }
        }
        ["ctl", "resume", "--leader-is-down", name] => {
            let is_down = snapshot.leader() == Some(name) && snapshot.leader_facts().is_none();
            let applies = is_down && snapshot.view.cluster.is_paused();
            applies.then_some(()).ok_or(format!("{name} is not a paused leader that is down"))
        }
        ["ctl", "members", "remove", name] => {
            members::may_be_removed(&snapshot, name, false).map(drop).map_err(|it| it.text)
        }
        ["ctl", "failover", "--candidate", name] => {
            let body = object(&json!({"candidate": name}));
            let checked = switchover::check(&snapshot, switchover::Action::Failover, &body, 0);
            checked.map(drop).map_err(|it| it.text)
        }
        ["ctl", "reinit" | "restart", _, name, ..] => {
            match snapshot.view.cluster.occupation(name) {
                Some(why) => Err(why.into()),
                None if words[2] == "restart" => Ok(()),
                None => reinit::check(&snapshot, &Map::new()).map(drop).map_err(|it| it.text),
            }
        }
        ["ctl", "restore", "--to-time", "TIME", "--on", name] => request(
            seen,
            json!({"action": "restore", "to_time": "2030-01-01 11:00+00", "member": name}),
        ),
        // A drill also needs every other member, which the other findings cover.
        ["ctl", "restore", "--verify"] => snapshot.view.cluster.check_no_cutover(),
        ["ctl", "restore", ref options @ ..]
        | ["ctl", "upgrade", "postgresql", ref options @ ..] => {
            let mut body = json!({"action": options[0][2..], "operation": words[2]});
            options[1..].iter().for_each(|it| body[it[2..].replace('-', "_")] = true.into());
            request(seen, body)
        }
        _ => Err("the test does not know this command".into()),
    }
}

fn request(seen: &Seen, mut body: Value) -> Result<(), String> {
    body["dry_run"] = true.into();
    let (plan, _) = seen.request(&body).map_err(|it| it.text)?;
    let loses_more = plan.warnings.iter().find(|it| it.contains("would lose less"));
    if let Some(why) = plan.obstacles.first().or(loses_more) {
        return Err(why.clone());
    }
    body["dry_run"] = (!plan.awaited.is_empty()).into();
    let (_, change) = seen.request(&body).map_err(|it| it.text)?;
    let refusal = change.map(|it| propose(&mut seen.view.cluster.clone(), Command::Cutover(it)));
    refusal.filter(|why| !why.is_empty()).map_or(Ok(()), Err)
}

fn down(seen: &Seen) -> Vec<RaftId> {
    (1..=3).filter(|id| !seen.view.facts.contains_key(id)).collect()
}

/// Checks one piece of advice, and returns its commands.
fn follow(seen: &Seen, text: &str) -> Result<Vec<String>, String> {
    for id in (1..=3).filter(|id| text.contains(&format!("start n{id}"))) {
        down(seen).contains(&id).then_some(()).ok_or(format!("n{id} is running"))?;
    }
    if text.contains("replica build") && seen.view.facts.values().all(|it| it.facts.build.is_none())
    {
        return Err("no replica is being built".into());
    }
    let mut resumed = None;
    for words in commands(text) {
        if words == ["surus", "ctl", "resume"] {
            let mut state = seen.view.cluster.clone();
            (state.is_paused() && set_pause(&mut state, false)).then_some(()).ok_or("no pause")?;
            state.pause = None;
            resumed = Some(Seen::of(&state, &down(seen)));
            continue;
        }
        let seen = resumed.as_ref().filter(|_| text.contains("and then")).unwrap_or(seen);
        run(seen, &words).map_err(|why| format!("`{}` is refused: {why}", words.join(" ")))?;
    }
    Ok(commands(text).iter().map(|words| words.join(" ")).collect())
}

/// Checks that a cluster without a lease describes its members truly, and has a way to a primary
/// that does not need the lost member.
fn check_outage(seen: &Seen) -> Result<(), String> {
    let (snapshot, cluster) = (seen.snapshot(), &seen.view.cluster);
    let explanation = why::explain(&snapshot, true);
    if json!(explanation).to_string().contains("no complete data") {
        return Err(format!("complete data is called incomplete: {explanation:?}"));
    }
    let Some(outage) = explanation.no_primary.filter(|_| cluster.lease.is_none()) else {
        return Ok(());
    };
    let has_way = outage.remedy.contains('`') || outage.remedy.contains("wait");
    has_way.then_some(()).ok_or(format!("there is no way out: {}", outage.remedy))
}

/// Spec: CUT-14.
#[test]
fn advice_is_accepted_and_helps_in_every_state() {
    let strict = json!({"synchronous_mode": true, "synchronous_mode_strict": true});
    let (mut stages, mut advised, mut faults) = (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
    for (config, has_witness) in [(json!({}), false), (json!({}), true), (strict, false)] {
        let mut first = three(config);
        first.members.values_mut().for_each(|member| member.version = "0.6.0".into());
        first.members.get_mut(&3).expect("a member").witness = has_witness;
        for seen in reachable(first).iter().flat_map(circumstances) {
            let (cluster, snapshot) = (&seen.view.cluster, seen.snapshot());
            let record = cluster.cutover().expect("a record");
            stages.insert(format!("{:?}", record.stage));
            let place = (record.job.noun(), record.stage, cluster.leader(), down(&seen));
            for text in advice_in(&snapshot) {
                match follow(&seen, &text) {
                    Ok(commands) => advised.extend(commands),
                    Err(why) => drop(faults.insert(format!("{place:?}: {text}: {why}"))),
                }
            }
            faults.extend(check_outage(&seen).err().map(|why| format!("{place:?}: {why}")));
        }
    }
    assert!(faults.is_empty(), "{faults:#?}");
    assert_eq!(stages.len(), 9);
    let all = Vec::from_iter(advised).join("\n");
    for word in ["--switch", "--cancel", "--undo", "single-copy", "failover", "--to-time", "remove"]
    {
        assert!(all.contains(word), "{word} is never advised:\n{all}");
    }
}
