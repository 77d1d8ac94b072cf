//! Terminates the WAL sender of a slow receiver if a shutdown does not need it.
use crate::engine::context::Context;
use crate::engine::event::DaemonEvent;
use crate::model::host::Host;
use surus_pure::cluster::facts::sql::SqlFacts;
use surus_pure::cluster::stop::senders::{Client, Moment, Sender, SenderDecision, Stage, Stop};
use surus_pure::consensus::io::Input;
use surus_pure::node::running_flows::{Flows, stop_purpose};
use surus_pure::postgres::wal::lsn::Lsn;

/// Applies the verdict on the WAL sender that prolongs the host's shutdown, if there is one.
/// `before` is the last monitoring result before the shutdown.
pub(crate) fn supervise(host: &mut Host, before: Option<&SqlFacts>, ctx: &mut Context) {
    if let Some(SenderDecision::End(reason)) = verdict(host, before, ctx) {
        ctx.log(host.at, &format!("a WAL receiver {}", reason.text()));
        let transfer = host.postgres.server.as_mut().and_then(|it| it.last_transfer.as_mut());
        transfer.into_iter().for_each(|transfer| transfer.is_ended = true);
    }
}

fn verdict(host: &Host, before: Option<&SqlFacts>, ctx: &mut Context) -> Option<SenderDecision> {
    let transfer = host.postgres.server.as_ref()?.last_transfer.filter(|it| !it.is_ended)?;
    let (daemon, wal) = (host.daemon.as_ref()?, &host.postgres.cluster()?.wal);
    let (cluster, stage_ms) = (daemon.core.cluster(), ctx.now - transfer.began_at);
    for &id in cluster.members.keys().filter(|id| **id != host.raft_id) {
        ctx.for_daemon(host.at, 0, DaemonEvent::Input(Box::new(Input::AskMember { id })));
    }
    let mut flows = Flows::default();
    daemon.flows.iter().for_each(|flow| flows.update(flow.frame.machine()));
    let (occasion, candidate) = stop_purpose(&flows);
    // The last byte of simulated WAL represents the shutdown checkpoint.
    let checkpoint = Lsn(wal.lsn().0.saturating_sub(1));
    let stage = Stage::Written { timeline: wal.timeline(), checkpoint };
    let (name, client, idle_ms) = match ctx.environment.slow_receiver?.node {
        Some(node) => (ctx.plan.name_of(node), Client::Replica, 0),
        None => (String::from("pg_receivewal"), Client::Receiver, stage_ms),
    };
    let sender = Sender { name, client, is_blocked: false, idle_ms };
    let reports = daemon.core.reports(host.local(ctx));
    let stop = Stop { occasion, is_primary: true, cluster, candidate, before };
    let needs = stop.needs(|id| reports.get(*id), stage);
    needs.judge(&[sender], Moment { stage, elapsed_ms: stage_ms, stage_ms }).pop()
}
