//! The properties of `statecharts/standby_leader.json`.
//!
//! The remote changes, stops responding, or belongs to another cluster. The operator requests
//! switchovers, and requests and withdraws the promotion. Proposals go to the real replicated
//! state.
//!
//! The flow takes one transition for each situation, so some properties state what it has done
//! after a situation has been repeated.
use std::rc::Rc;

use serde_json::{Value, json};
use surus_pure::cluster::standby_cluster::remote::RemoteRelation::{
    Foreign, Same, Silent, Unknown,
};
use surus_pure::cluster::state::FailoverRequest;
use surus_pure::cluster::state::command::Command::{
    self, ClearFailover, Initialised, LeaveStandby, PatchConfig, Release,
};
use surus_pure::flow::any::Local;
use surus_pure::node::situation::{HandOver, LeaseStatus, Situation, StandbyStatus};
use surus_pure::operation::Operation::*;
use surus_pure::operation::{FlowInput, Remote, Report, Source};

use super::driver::{self, Cause, Daemon, Journal, Log, Random, Step};

/// A run with the commands that the replicated state has accepted.
type Run = driver::Run<Vec<Command>>;

properties!(
    "standby_leader",
    generate,
    cases = 256,
    [
        never_writable_without_request,
        promotion_carries_what_was_checked,
        due_promotion_is_proposed,
        switchover_follows_the_request,
        former_leader_steps_down,
        leader_stays_despite_failures,
        foreign_remote_is_cut_off,
        only_remote_primary_proves_divergence,
        stalled_standby_is_examined_again,
        guard_is_disarmed_first,
        changed_remote_replaces_the_old,
        remote_is_followed_when_faults_stop,
    ]
);

/// The flow itself never promotes PostgreSQL or starts a primary. It proposes to become a primary
/// cluster only on request, and the proposal has no effect after the request has been withdrawn.
fn never_writable_without_request(run: &Run) {
    for step in run.each(|it| it.begins.is_some() && !begins!(it, Propose { .. })) {
        assert!(begins!(step, DisarmGuard | CheckDivergence { .. } | PointUpstream { .. }));
    }
    for step in run.each(proposes_promotion) {
        assert!(step.sees(|s| leads(s) && s.standby.may_be_promoted));
    }
    let promotion = run.setup.iter().position(|it| matches!(it, LeaveStandby { .. }));
    for _ in run.each(|it| it.is_last() && promotion.is_some()) {
        let before = &run.setup[..promotion.unwrap_or_default()];
        let last_edit = before.iter().rfind(|it| matches!(it, PatchConfig { .. }));
        assert_eq!(last_edit, Some(&PatchConfig { patch: config(true) }));
    }
}

/// The proposal names the configuration under which the conditions were checked, and the newest
/// timeline of both sites, so that the new timeline differs from all of the remote's.
fn promotion_carries_what_was_checked(run: &Run) {
    for step in run.each(proposes_promotion) {
        let Situation { local, standby, cluster, .. } = step.situation();
        let command = LeaveStandby {
            epoch: EPOCH,
            timeline: Some(local.timeline.max(standby.remote_timeline)),
            config_version: Some(cluster.config_version),
        };
        assert_eq!(step.begins, Some(Propose { command }));
    }
}

/// P10: A promotion whose conditions are met does not wait for the remote or for a switchover.
fn due_promotion_is_proposed(run: &Run) {
    for step in run.each(|it| it.sees(|s| s.standby.may_be_promoted) && must_react(it)) {
        assert!(reaction(step).any(proposes_promotion));
    }
}

/// The lease is released only to the candidate of a switchover. A request without a candidate is
/// removed, and no request is ignored.
fn switchover_follows_the_request(run: &Run) {
    let responds =
        |it: Step| begins!(it, Propose { command: Release { .. } | ClearFailover { .. } });
    for step in run.each(responds) {
        let HandOver { request, candidate } =
            step.situation().hand_over.clone().expect("a request");
        let Some(Propose { command }) = step.begins.clone() else { unreachable!() };
        assert!(match command {
            Release { hand_over_to, .. } => candidate.is_some() && hand_over_to == candidate,
            other => candidate.is_none() && other == ClearFailover { expected: Some(request) },
        });
    }
    let is_due = |s: &Situation| s.hand_over.is_some() && !s.standby.may_be_promoted;
    for step in run.each(|it| it.sees(is_due) && must_react(it)) {
        assert!(reaction(step).any(responds));
    }
}

/// A node that is no longer the standby leader proposes nothing and ends the flow, from any state.
fn former_leader_steps_down(run: &Run) {
    for step in run.each(|it| it.sees(|s| !leads(s))) {
        assert!(step.entered && !begins!(step, Propose { .. }));
        assert!(reaction(step).count() < REPETITIONS);
    }
}

/// P8: No failure or timeout ends the flow.
fn leader_stays_despite_failures(run: &Run) {
    for step in run.each(|it| it.end.is_some()) {
        let has_left = succeeded!(step, Propose { command: LeaveStandby { .. } | Release { .. } });
        assert!(has_left || has_diverged(step) || step.sees(|s| !leads(s)));
    }
}

/// P3: A remote that is seen to have another system identifier is not followed or compared with,
/// and is removed as the upstream.
fn foreign_remote_is_cut_off(run: &Run) {
    let is_foreign = |s: &Situation| s.standby.relation == Foreign;
    for step in run.each(|it| it.sees(is_foreign)) {
        assert!(!begins!(step, PointUpstream { source: Some(_) } | CheckDivergence { .. }));
    }
    for step in run.each(|it| it.sees(is_foreign) && it.sees(has_no_request) && must_react(it)) {
        let end = reaction(step).last().unwrap_or(step);
        let upstream = end.latest(|it| begins!(it, PointUpstream { .. }));
        assert!(begins!(upstream, PointUpstream { source: None }));
    }
}

/// P4: The data is handed over for a rewind exactly if it has diverged from the remote's primary.
/// A remote standby may merely be behind, so it is not compared with.
fn only_remote_primary_proves_divergence(run: &Run) {
    for step in run.each(|it| begins!(it, CheckDivergence { .. })) {
        assert!(step.sees(|s| s.standby.relation == Same && s.standby.remote_writes));
        assert_eq!(step.begins, source(step.situation()).map(|source| CheckDivergence { source }));
    }
    for step in run.each(|it| it.to == "diverged" || has_diverged(it)) {
        assert!(step.to == "diverged" && has_diverged(step));
    }
}

/// P11: If PostgreSQL has exited, or does not stream from a remote that accepts writes, the flow
/// examines the remote again.
fn stalled_standby_is_examined_again(run: &Run) {
    let follows = |it: Step| it.from == "leading_standbys" && it.sees(leads);
    for step in run.each(|it| follows(it) && it.sees(|s| !s.local.postmaster_alive)) {
        assert_eq!(step.to, "judging");
    }
    for step in run.each(|it| follows(it) && it.sees(|s| s.standby.behind_remote)) {
        assert!(!step.timers.is_empty());
    }
    for step in run.each(|it| it.cause == Cause::Elapsed("behind_remote_delay")) {
        assert_eq!(step.to, "judging");
    }
}

/// P8: The flow first tries to disarm the guard, which would stop a standby if the daemon crashed.
/// It tries again while the guard is armed.
fn guard_is_disarmed_first(run: &Run) {
    for step in run.each(|it| it.begins.is_some() && !begins!(it, DisarmGuard)) {
        assert!(step.past().any(|it| finished!(it, DisarmGuard)));
    }
    for step in run.each(|it| it.from == "leading_standbys" && it.sees(|s| s.local.armed.is_some()))
    {
        assert_ne!(step.to, "leading_standbys");
    }
}

/// P11: Except during a backoff, the flow follows or compares with the currently configured remote.
fn changed_remote_replaces_the_old(run: &Run) {
    let is_usable = |s: &Situation| s.standby.relation == Same && has_no_request(s);
    for step in run.each(|it| it.sees(is_usable) && must_react(it) && it.from != "backing_off") {
        let end = reaction(step).last().unwrap_or(step);
        let used = end.past().find_map(|it| match it.begins.clone()? {
            PointUpstream { source } => Some(source),
            CheckDivergence { source } => Some(Some(source)),
            _ => None,
        });
        assert_eq!(used, Some(source(step.situation())));
    }
}

/// P7, P11: When the faults stop, the standby leader follows the remote that is configured then.
fn remote_is_followed_when_faults_stop(run: &Run) {
    for step in run.each(|it| it.is_last() && it.end.is_none()) {
        let last = step.latest(|it| it.entered && it.during.is_some());
        assert_eq!(last.during, Some(PointUpstream { source: source(step.situation()) }));
        assert!(last.is_success() && step.to == "leading_standbys");
    }
}

// The terms of the properties.

const EPOCH: u64 = 1;
/// The number of equal situations within which the flow must react.
const REPETITIONS: usize = 5;

fn leads(situation: &Situation) -> bool {
    situation.epoch() == Some(EPOCH) && situation.standby.remote.is_some()
}

fn has_no_request(situation: &Situation) -> bool {
    !situation.standby.may_be_promoted && situation.hand_over.is_none()
}

fn source(situation: &Situation) -> Option<Source> {
    situation.standby.remote.as_ref()?.source.clone()
}

fn proposes_promotion(step: Step) -> bool {
    begins!(step, Propose { command: LeaveStandby { .. } })
}

fn has_diverged(step: Step) -> bool {
    matches!(step.report(), Some(Report::Diverged { yes: true, .. }))
}

/// Returns this step and the directly following ones that repeat its situation.
fn reaction(step: Step<'_>) -> impl Iterator<Item = Step<'_>> {
    step.future().take(REPETITIONS).take_while(move |it| it.cause == step.cause)
}

/// Returns true if the leader's situation is repeated, and no operation has to finish first.
fn must_react(step: Step) -> bool {
    let is_busy =
        matches!(step.during, Some(DisarmGuard | Propose { .. })) || step.from == "cutting_off";
    step.sees(leads) && !is_busy && reaction(step).count() == REPETITIONS
}

// The environment.

fn generate(random: &mut Random) -> Vec<Run> {
    let mut log = Log::with_three_members();
    log.grant(1);
    let creation = Initialised {
        epoch: EPOCH,
        system_identifier: "771".into(),
        config: config(false),
        defaults: None,
        copy: 0,
    };
    log.commit(1, creation).expect("the cluster is created");
    let (mut remote, mut is_requested) = (any_remote(random), false);
    let input = FlowInput::StandbyLeader { epoch: EPOCH, remote: remote.clone() };
    let mut daemon = Daemon::start(input, Local::default(), Journal::default());
    while !daemon.has_ended() && random.next_turn(8) {
        if random.fault(8) {
            remote = any_remote(random);
        }
        if random.fault(15) {
            is_requested = !is_requested;
            log.commit(2, PatchConfig { patch: config(is_requested) }).expect("the edit is valid");
        }
        log.commit_unnoticed(1, &daemon, random);
        if !random.fault(40) {
            daemon.advance(random, |operation, random| match operation {
                Propose { command } => log.commit(1, command.clone()),
                CheckDivergence { .. } => {
                    Ok(Report::Diverged { yes: random.fault(15), because: String::new() })
                }
                _ => Ok(Report::Done),
            });
        }
        if !random.fault(25) {
            let situation = Rc::new(any_situation(&log, &remote, is_requested, random));
            let repetitions = if random.fault(20) { REPETITIONS } else { 1 };
            (0..repetitions).for_each(|_| daemon.observe(&situation));
        }
    }
    vec![Run::new(log.accepted, daemon.entries)]
}

/// Returns the dynamic configuration. Removing `standby_cluster` requests the promotion.
fn config(requests_promotion: bool) -> Value {
    json!({"standby_cluster": (!requests_promotion).then(|| json!({"host": "a"}))})
}

/// Returns one of two hosts, or an archive.
fn any_remote(random: &mut Random) -> Remote {
    let host = random.pick(&[Some("a"), Some("a"), Some("b"), Some("b"), None]);
    Remote { source: host.map(|host| Source::remote(host, 5432, None)), methods: Vec::new() }
}

fn any_situation(log: &Log, remote: &Remote, is_requested: bool, random: &mut Random) -> Situation {
    let has_host = remote.source.is_some();
    let is_troubled = has_host && random.fault(35);
    let relation =
        if is_troubled { random.pick(&[Unknown, Silent, Foreign, Foreign]) } else { Same };
    let remote_writes = has_host && matches!(relation, Same | Foreign) && random.chance(70);
    let standby = StandbyStatus {
        remote: log.cluster.standby.as_ref().map(|_| remote.clone()),
        relation,
        remote_writes,
        behind_remote: remote_writes && random.fault(70),
        remote_timeline: random.pick(&[1, 2, 3]),
        may_be_promoted: is_requested && random.fault(12),
        ..StandbyStatus::default()
    };
    let mine = |epoch| LeaseStatus::Mine { epoch, creates: false };
    let lease = match log.cluster.lease.is_none() || random.fault(3) {
        true => random.pick(&[LeaseStatus::Nobody, LeaseStatus::Theirs { leader: None }, mine(2)]),
        false => mine(EPOCH),
    };
    let hand_over = random.fault(8).then(|| {
        let candidate = Some(random.pick(&["n2", "n3"]).to_owned());
        let request = FailoverRequest { candidate: candidate.clone(), ..Default::default() };
        HandOver { request, candidate: candidate.filter(|_| random.chance(40)) }
    });
    let mut situation = Situation { lease, standby, hand_over, ..Situation::default() };
    situation.cluster.config_version = log.cluster.config_version;
    (situation.local.timeline, situation.local.postmaster_alive) = (2, !random.fault(12));
    situation.local.armed = random.fault(10).then_some(EPOCH);
    situation
}
