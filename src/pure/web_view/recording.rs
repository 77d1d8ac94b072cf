//! Reads dumps, or the history of a simulated run, for the web view and for `surus ctl why`.
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use serde::Deserialize;
use serde_json::{Value, json};

use super::flows::{self, Machine, NodeReport, Reported, Transition, millis};
use super::member::MemberData;
use super::{Data, Reports, absence, published};
use crate::api::snapshot::Snapshot;
use crate::cluster::Millis;
use crate::config;
use crate::doctor::{self, Finding, Severity};
use crate::dump::problems::Problems;
use crate::dump::publish::hide_private;
use crate::dump::timeline::Timeline;
use crate::dump::{SCHEMA, dumps_in, text};
use crate::flow::any::NODE;
use crate::problem::{Problem, ResultExt, problem};
use crate::replay::history::History;
use crate::stored::report::upgrade_report;
use crate::view::{LocalView, View};
use crate::why::diagnosis::with_waits;
use crate::why::milestones::guard_actions;
use crate::why::{self, Explanation};

/// Stands in for the configuration file, which cannot be restored from a dump. The rules that
/// describe the cluster use only its scope and name.
const CONFIG: &str = "{scope: s, name: n, raft: {data_dir: /raft, self_addr: '127.0.0.1:2380'}, \
                      restapi: {listen: 127.0.0.1}}";

/// Dumps whose times differ by at most this many ms show the same moment.
const SAME_MOMENT_MS: Millis = 2000;

/// The contents of the files that one page shows.
#[derive(Default)]
pub struct Recording {
    /// The latest dump of each node.
    dumps: BTreeMap<String, Dump>,
    /// The reason why `surus dump --all` got no dump, by member.
    unreachable: BTreeMap<String, String>,
    timeline: Timeline,
    simulation: Option<Data>,
    notices: Vec<String>,
}

struct Dump {
    report: NodeReport,
    scope: String,
    view: View,
    had_quorum: bool,
}

impl Recording {
    /// Adds the text of one file.
    ///
    /// # Errors
    /// Returns an error if the text is neither a dump nor a history, or does not belong together
    /// with the earlier files.
    pub fn add(&mut self, text: &str) -> Result<(), Problem> {
        if !text.trim_start().starts_with(['{', '[']) {
            return Err("the file is not a dump; create one with `surus dump -f json`".into());
        }
        let mut file: Value = serde_json::from_str(text)
            .context("invalid or truncated JSON; create the file with `surus dump -f json`")?;
        let is_simulation = file.get("surus_history").is_some();
        if self.simulation.is_some() || (is_simulation && !self.dumps.is_empty()) {
            return Err("the history of a simulated run cannot be combined with other files".into());
        }
        if is_simulation {
            self.simulation = Some(simulation(&History::parse(text)?, &file)?);
            return Ok(());
        }
        self.add_states(&mut file)?;
        self.timeline.add(&file)
    }

    /// Adds the members' states in a parsed file of dumps, which suffices for [`recorded_members`].
    ///
    /// # Errors
    /// Returns an error if the file has no dumps, or does not belong together with the earlier ones.
    pub fn add_states(&mut self, file: &mut Value) -> Result<(), Problem> {
        for (name, error) in file["unreachable"].as_object().into_iter().flatten() {
            self.unreachable.insert(name.clone(), error.as_str().unwrap_or_default().into());
        }
        // Earlier versions wrote dumps that are not safe to publish.
        match file.get_mut("dumps").and_then(Value::as_array_mut) {
            Some(dumps) => dumps.iter_mut().for_each(hide_private),
            None => hide_private(file),
        }
        dumps_in(file).iter().try_for_each(|dump| self.add_dump(Dump::read(dump)?))
    }

    fn add_dump(&mut self, dump: Dump) -> Result<(), Problem> {
        let name = dump.report.node.clone();
        if let Some(other) = self.dumps.values().next().filter(|other| other.scope != dump.scope) {
            let (own, other) = (&dump.scope, &other.scope);
            return Err(problem!(
                "{name} belongs to the cluster {own}, but another dump to {other}"
            ));
        }
        match self.dumps.entry(name.clone()) {
            Entry::Vacant(entry) => drop(entry.insert(dump)),
            Entry::Occupied(mut entry) => {
                if dump.at_ms() > entry.get().at_ms() {
                    entry.insert(dump);
                }
                self.notices.push(format!("The state of {name} is that of its latest dump."));
                self.notices.dedup();
            }
        }
        Ok(())
    }

    /// Returns the data of the page. The cluster is described by the best-informed dump.
    ///
    /// # Errors
    /// Returns an error if the files contain no dump.
    pub fn data(&self) -> Result<Value, Problem> {
        if let Some(simulation) = &self.simulation {
            return Ok(published(simulation));
        }
        let failed =
            |error: &String| Reported { problem: Some(error.clone()), ..Reported::default() };
        let mut reports: Reports =
            self.unreachable.iter().map(|(name, error)| (name.clone(), failed(error))).collect();
        for (name, dump) in &self.dumps {
            let report = Some(dump.report.clone());
            reports.insert(name.clone(), Reported { report, ..Reported::default() });
        }
        let mut data = self.best()?.data(&reports)?;
        for member in &mut data.members {
            let Some(dump) = self.dumps.get(&member.name) else { continue };
            member.flows_age_ms = dump.flows_age_ms(data.at_ms);
        }
        let stopped = self.dumps.iter().filter(|(_, dump)| dump.report.is_journal);
        data.notices.extend(stopped.map(|(name, _)| {
            format!("The daemon of {name} did not respond: its dump shows what it had last stored.")
        }));
        data.notices.extend(self.notices.iter().cloned());
        let mut page = published(&data);
        let entries = self.timeline.entries();
        page["problems"] = json!(Problems::of(&entries));
        page["entries"] = json!(entries);
        page["gaps"] = json!(self.timeline.gaps());
        Ok(page)
    }

    fn best(&self) -> Result<&Dump, Problem> {
        let rank = |dump: &&Dump| {
            (dump.view.cluster.epoch, !dump.report.is_journal, dump.had_quorum, dump.at_ms())
        };
        Ok(self.dumps.values().max_by_key(rank).ok_or("the list of dumps is empty")?)
    }
}

/// Returns the body of `GET /why` according to the best-informed dump.
///
/// # Errors
/// Returns an error if the files contain no dump.
pub fn recorded_why(recording: &Recording) -> Result<Value, Problem> {
    let dump = recording.best()?;
    dump.with_snapshot(|snapshot| {
        let (mut explanation, cluster) = (why::explain(snapshot, true), &dump.view.cluster);
        if dump.report.is_journal {
            keep_stored(&mut explanation, cluster.leader());
        }
        let mut body = json!(explanation);
        if !dump.report.is_journal {
            body["out_of_service"] = json!(why::out_of_service(snapshot, true));
            body["waits"] = json!(why::waits(snapshot, true));
            body["no_synchronous"] = json!(snapshot.without_synchronous());
        }
        body["standby_cluster"] = snapshot.in_standby_cluster().into();
        body["guard"] = json!(guard_actions(cluster, &dump.report.node, None));
        body
    })
}

/// Returns the state and the diagnosis of each member as lines of text, by the member's name. A
/// member's own dump takes precedence. The history of a simulated run has no such state.
///
/// # Errors
/// Returns an error if a dump cannot be evaluated.
pub fn recorded_members(recording: &Recording) -> Result<BTreeMap<String, String>, Problem> {
    let Ok(best) = recording.best() else { return Ok(BTreeMap::new()) };
    let members = best.view.cluster.members.values().map(|member| &member.name);
    let names: BTreeSet<&String> = members.chain(recording.dumps.keys()).collect();
    let describe = |name: &String| {
        let own = recording.dumps.get(name);
        let source = own.filter(|dump| !dump.report.is_journal).unwrap_or(best);
        let state = match source.report.is_journal {
            true => "unknown, because the dump is of a stopped daemon\n".into(),
            false => source.with_snapshot(|snapshot| describe_member(snapshot, name))?,
        };
        let flows = own.map(Dump::describe_flows).unwrap_or_default();
        Ok((name.clone(), format!("  {name}: {state}{flows}")))
    };
    names.into_iter().map(describe).collect()
}

fn describe_member(snapshot: &Snapshot, name: &str) -> String {
    let Some((id, member)) = snapshot.view.cluster.member_named(name) else {
        let awaited = snapshot.view.joining.as_deref().unwrap_or("the other members");
        return format!("not in a cluster yet, waiting for {awaited}\n");
    };
    let state = match snapshot.heard(id).map(|heard| &heard.facts) {
        None => "no current report".into(),
        Some(_) if member.witness => "witness".into(),
        Some(facts) => format!("{}, {}", facts.role.text(), facts.state.text()),
    };
    let diagnoses: String = with_waits(snapshot, id).iter().map(text::diagnosis).collect();
    format!("{state}\n{diagnoses}")
}

impl Dump {
    /// Returns one line for each running flow. A journal does not show which flows were running.
    fn describe_flows(&self) -> String {
        let is_shown = |machine: &&Machine| match self.report.is_journal {
            true => machine.flow == NODE,
            false => !machine.ended,
        };
        let line = |machine: &Machine| {
            let Machine { flow, state, since_wall, .. } = machine;
            let since = if since_wall.is_empty() { "" } else { " since " };
            format!("    flow {flow}: {state}{since}{since_wall}\n")
        };
        self.report.machines.iter().filter(is_shown).map(line).collect()
    }

    fn read(dump: &Value) -> Result<Dump, Problem> {
        let (Some(name), Some(schema)) = (dump["node"].as_str(), dump["schema"].as_u64()) else {
            return Err("the file is neither a dump nor the history of a simulated run".into());
        };
        if schema != u64::from(SCHEMA) {
            return Err(problem!("the dump has schema {schema}; use the version that wrote it"));
        }
        let invalid = |key: &str| format!("could not read `{key}` in the dump of {name}");
        let mut report = NodeReport::deserialize(dump).context(invalid("machines"))?;
        report.is_journal = dump["verdict"]["running"] == false;
        let mut view = View { now: report.now_ms, own_name: name.into(), ..View::default() };
        view.cluster = Deserialize::deserialize(&dump["cluster"]).context(invalid("cluster"))?;
        if report.is_journal {
            view.raft.voters =
                Deserialize::deserialize(&dump["raft"]["voters"]).unwrap_or_default();
        } else {
            view.raft = Deserialize::deserialize(&dump["raft"]).context(invalid("raft"))?;
            view.lease = Deserialize::deserialize(&dump["lease"]).context(invalid("lease"))?;
            view.facts = Deserialize::deserialize(&dump["facts"]).context(invalid("facts"))?;
            view.facts.values_mut().for_each(|report| upgrade_report(&mut report.facts));
            view.joining = dump["joining"].as_str().map(str::to_owned);
            view.own_id = view.raft.id;
        }
        let scope = dump["config"]["scope"].as_str().unwrap_or_default().to_owned();
        Ok(Dump { report, scope, view, had_quorum: dump["verdict"]["quorum"] == true })
    }

    fn at_ms(&self) -> Option<i64> {
        millis(&self.report.wall)
    }

    /// Returns the age of the flows at `now_ms`, unless they are current. A journal shows them only
    /// as of its last transition.
    fn flows_age_ms(&self, now_ms: i64) -> Option<Millis> {
        let age = |at_ms: i64| now_ms.saturating_sub(at_ms).max(1).unsigned_abs();
        if !self.report.is_journal {
            return self.at_ms().map(age).filter(|age_ms| *age_ms > SAME_MOMENT_MS);
        }
        let last = self.report.machines.iter().filter_map(|machine| machine.transitions.last());
        last.filter_map(|transition| millis(&transition.at_wall)).max().map(age)
    }

    /// Applies the rules of a running daemon to the recorded view.
    fn with_snapshot<T>(&self, read: impl FnOnce(&Snapshot) -> T) -> Result<T, Problem> {
        let loaded = config::load("dump".as_ref(), CONFIG, &Default::default());
        let mut config = loaded.map_err(|_| "the built-in configuration is invalid")?;
        (config.scope, config.name) = (self.scope.clone(), self.report.node.clone());
        let (view, local) = (&self.view, &LocalView::default());
        let dynamic = &view.cluster.dynamic();
        Ok(read(&Snapshot { view, local, dynamic, config: &config, now: view.now }))
    }

    fn data(&self, reports: &Reports) -> Result<Data, Problem> {
        let wall = &self.report.wall;
        let mut data = self.with_snapshot(|snapshot| Data::of("dump", snapshot, wall, reports))?;
        if self.report.is_journal {
            return Ok(without_observations(data, self.view.cluster.leader()));
        }
        data.findings =
            self.with_snapshot(|snapshot| doctor::arrange(&doctor::cluster_findings(snapshot)))?;
        data.findings.push(Finding {
            severity: Severity::Info,
            member: None,
            id: "hosts_not_recorded".into(),
            sentence: "a dump does not contain the checks of hosts and configuration files".into(),
            remedy: "run `surus doctor` on the cluster".into(),
        });
        Ok(data)
    }
}

/// Removes the conclusions that need gossip, which a stopped daemon does not store.
fn without_observations(mut data: Data, leader: Option<&str>) -> Data {
    data.summary = format!("{} last held the lease", leader.unwrap_or("no member"));
    (data.quorum, data.votes) = (None, Value::Null);
    data.sites.clear();
    for member in &mut data.members {
        (member.responsive, member.state) = (None, "unknown".into());
    }
    data.why.iter_mut().for_each(|why| keep_stored(why, leader));
    data
}

/// Like [`without_observations`], for an explanation.
fn keep_stored(why: &mut Explanation, leader: Option<&str>) {
    (why.primary, why.no_primary) = (leader.map(str::to_owned), None);
    why.members.clear();
    why.last_change.iter_mut().for_each(|change| change.remedy = None);
}

fn simulation(recorded: &History, file: &Value) -> Result<Data, Problem> {
    let mut reports = Reports::new();
    for row in &recorded.transitions {
        let transition = Transition::deserialize(&row.record).context("could not read a record")?;
        let report = reports.entry(row.node.clone()).or_default().report.get_or_insert_with(|| {
            NodeReport { node: row.node.clone(), is_journal: true, ..NodeReport::default() }
        });
        // One entry for each transition keeps the order of transitions with the same timestamp.
        let transitions = vec![Transition { at_wall: row.at.clone(), ..transition }];
        report.machines.push(Machine { flow: row.flow.clone(), transitions, ..Machine::default() });
    }
    let mut history = flows::history(&reports);
    absence::mark(&mut history, &[]);
    let members = reports.keys().map(|name| MemberData::with_flows(name, &reports, &history));
    Ok(Data {
        source: "simulation",
        scope: "simulation".into(),
        at_ms: history.last().map_or(0, |step| step.at_ms),
        summary: file["ended"].as_str().unwrap_or_default().to_owned(),
        members: members.collect(),
        history,
        ..Data::default()
    })
}
