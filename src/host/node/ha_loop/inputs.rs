//! Gathers the inputs of the situation, and passes them to the rules in
//! [`surus_pure::node::situation::builder`].
use std::collections::BTreeMap;

use jiff::Timestamp;
use rustix::process::Signal;

use crate::node::NodeContext;
use crate::node::flow_actor::ledger::{Ledger, exit_on_write_error, publish_side_flow};
use crate::os::clock;
use surus_pure::cluster::RaftId;
use surus_pure::cluster::facts::Facts;
use surus_pure::cluster::slots::watch::Observation;
use surus_pure::cluster::stop::is_in_service;
use surus_pure::cluster::sync::removal::Inquiry;
use surus_pure::config::{Dynamic, PostgresSettings, ReplicaMethod};
use surus_pure::consensus::io::Input;
use surus_pure::node::requests::preparation::Member;
use surus_pure::node::situation::builder::{Built, Inputs, StopInputs};
use surus_pure::node::situation::{Situation, Sources};
use surus_pure::operation::{BUILT_IN_DELTA, Method};
use surus_pure::postgres::wal::DEFAULT_SEGMENT_BYTES;
use surus_pure::view::View;

/// Whether the request for a planned stop waits for its preflight check, the clients of slots and a
/// checkpoint. The caller must then start that work.
#[derive(Clone, Copy)]
pub(super) enum Stops {
    Prepared,
    Unprepared,
}

/// Computes the input of the flows from the replicated state, the lease and the members' reports.
/// Unlike the HA loop, this function does not prepare a planned stop.
pub fn situation(context: &NodeContext) -> Situation {
    build(context, Stops::Unprepared).situation
}

/// Builds the situation, and requests the newer facts that it waits for.
pub(super) fn build(context: &NodeContext, stops: Stops) -> Built {
    let (view, dynamic, settings) = (context.view(), context.dynamic(), context.settings());
    let own = context.own_facts();
    let mut heard: BTreeMap<RaftId, &Facts> =
        view.facts.iter().map(|(id, reported)| (*id, &*reported.facts)).collect();
    heard.insert(context.id, &own);
    let reports = Vec::from_iter(context.reports(&view).all());
    let running = context.reports(&view).running(view.raft.disconnected());
    let is_node_flow = context.flows.borrow().cutover().is_none();
    let now = clock::now();
    // The order of the reads matters: the clock, the suspension, and then the guard's deadline.
    let sources = sources(context, &view, &dynamic, &settings, &heard, now);

    let mut ledger = Ledger { context, written: Vec::new() };
    let built = {
        let seen = &mut *context.seen.borrow_mut();
        let inputs = Inputs {
            sources,
            has_adoption_obstacle: seen.adoption.obstacle().is_some(),
            delayed_sync_step: context.flows.borrow().retries.sync.delayed_step(now),
            polls: seen.server.looks,
            running,
        };
        let segment_bytes = seen.server.segment_bytes.as_ref().map(|(_, bytes)| *bytes);
        let member = Member {
            state: if is_node_flow { seen.node_state } else { None },
            observation: Observation {
                own: context.id,
                cluster: &view.cluster,
                dynamic: &dynamic,
                reports: &reports,
                segment_bytes: segment_bytes.unwrap_or(DEFAULT_SEGMENT_BYTES),
                now,
            },
            is_hurried: seen.stop_signals.is_repeated,
            is_in_service: is_in_service(&own),
        };
        let stop = StopInputs { preparation: &mut seen.preparation, member, journal: &mut ledger };
        match stops {
            Stops::Prepared => seen.situations.build_with_stop(inputs, stop),
            Stops::Unprepared => Ok(seen.situations.build(inputs)),
        }
    };
    let built = built.unwrap_or_else(|error| exit_on_write_error(&error));
    if !ledger.written.is_empty() {
        publish_side_flow(context, |seen| seen.preparation.machine(), ledger.written);
    }
    for inquiry in &built.inquiries {
        match *inquiry {
            Inquiry::Poll => context.wake.poll.notify_one(),
            Inquiry::Report(id) => context.feed_consensus(Input::AskMember { id }),
            Inquiry::Reconnect => reconnect(context),
        }
    }
    built
}

/// Makes the standby reconnect now. If the signal fails, PostgreSQL retries after its usual delay.
fn reconnect(context: &NodeContext) {
    let wake = || {
        let pid = context.seen.borrow().server.sql.as_ref()?.recovery_pid;
        let postmaster = context.server().ok()?.held.alive()?;
        let startup = postmaster.child(i32::try_from(pid).ok().filter(|pid| *pid > 0)?).ok()??;
        startup.signal(Signal::HUP).ok()
    };
    if wake().is_none() {
        tracing::debug!("could not wake the startup process");
    }
}

fn sources<'a>(
    context: &NodeContext,
    view: &'a View,
    dynamic: &'a Dynamic,
    settings: &'a PostgresSettings,
    heard: &'a BTreeMap<RaftId, &'a Facts>,
    now: u64,
) -> Sources<'a> {
    let seen = context.seen.borrow();
    let is_live = view.lease.held && view.lease.deadline.is_some_and(|at| now < at);
    Sources {
        own: context.id,
        copy: seen.local_copy.id,
        cluster: &view.cluster,
        dynamic,
        settings,
        live_epoch: is_live.then_some(view.lease.epoch),
        heard,
        silent: context.reports(view).silent(&view.cluster, seen.started_at),
        disconnected: view.raft.disconnected().collect(),
        requests: context.asked.requests.borrow().clone(),
        methods: methods(context),
        postmaster_alive: seen.server.postmaster_alive,
        data_is_gone: seen.server.data_is_gone,
        data_is_back: seen.server.data_is_back,
        guard: context.guarding.process.borrow().as_ref().and_then(|guard| guard.armed()),
        is_suspended: context.guarding.has_suspended(),
        now,
        wall_clock: Timestamp::now(),
        another_can_lead: view.another_can_lead,
        is_returning: view.is_returning,
    }
}

pub(super) fn methods(context: &NodeContext) -> Vec<Method> {
    let (config, dynamic) = (context.config(), context.dynamic());
    let methods = config.postgresql.as_ref().map(|p| p.methods(dynamic.standby_cluster.as_ref()));
    let plain = |m: ReplicaMethod| Method {
        name: if m.is_delta() { BUILT_IN_DELTA.into() } else { m.name },
        keep_data: m.keep_data,
        no_leader: m.no_leader,
    };
    methods.unwrap_or_default().into_iter().map(plain).collect()
}
