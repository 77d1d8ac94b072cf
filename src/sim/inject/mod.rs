//! Injects faults: applies each fault to the simulation and schedules its end.
pub mod cutover;
pub(crate) mod cutover_schedule;
mod handover;
mod hosts;
mod local_sites;
mod manual_start;
mod members;
pub mod operator;
mod resume;
pub(crate) mod revert;
mod rollout;
pub mod sites;
mod sort_order;
pub(crate) mod steps;

use super::engine::context::NO_NODE;
use super::engine::event::{Event, HostEvent};
use super::engine::world::World;
use super::fault::{Fault, Tag, Target};
use super::model::disk::JournalFate;
use super::postgres::blocking;
use super::postgres::recovery::Blocker;
use surus_pure::cluster::Millis;

/// Logs and applies a fault, or the event that ends one.
pub fn inject(world: &mut World, fault: Fault) {
    match fault.ending() {
        Some((node, text)) => world.ctx.log(node, text),
        None => world.ctx.log(NO_NODE, &format!("FAULT: {fault}")),
    }
    apply(world, fault);
}

/// Restarts the measurements that count from the last fault.
fn record_disturbance(world: &mut World, fault: &Fault) {
    world.ctx.last_fault = Some(std::mem::discriminant(fault));
    world.ctx.faulted_at = world.ctx.now;
    world.checks.calm.disturbed_at = world.ctx.now;
    world.checks.costs.restart(world.ctx.now);
}

pub(crate) fn apply(world: &mut World, fault: Fault) {
    record_disturbance(world, &fault);
    if !targets_suspended_host(world, fault) {
        dispatch(world, fault);
    }
}

fn dispatch(world: &mut World, fault: Fault) {
    match fault {
        Fault::KillDaemon { .. }
        | Fault::Freeze { .. }
        | Fault::Thaw { .. }
        | Fault::Start { .. }
        | Fault::KillPostgres { .. }
        | Fault::TakePort { .. }
        | Fault::DelayReplay { .. }
        | Fault::HangRestoreCommand { .. }
        | Fault::HangRecoveryEndCommand { .. }
        | Fault::ExceedLimits { .. }
        | Fault::FailOperations { .. }
        | Fault::HangOperations { .. } => inject_process(world, fault),
        Fault::FailStep { .. } | Fault::HangStep { .. } => steps::begin(&mut world.ctx, fault),
        Fault::PowerCut { .. }
        | Fault::PowerBack { .. }
        | Fault::StickDisk { .. }
        | Fault::Unstick { .. }
        | Fault::Journal { .. }
        | Fault::LoseData { .. }
        | Fault::MoveData { .. }
        | Fault::PutDataBack { .. }
        | Fault::RemoveData { .. } => inject_machine(world, fault),
        Fault::CutOneWay { .. }
        | Fault::Isolate { .. }
        | Fault::MendNode { .. }
        | Fault::StallStreams { .. } => inject_network(world, fault),
        Fault::Sleep { .. }
        | Fault::Wake { .. }
        | Fault::WipeState { .. }
        | Fault::Replace { .. }
        | Fault::RemoveMember { .. }
        | Fault::OrderRemoval { .. }
        | Fault::Stranger { .. }
        | Fault::ComesLate { .. }
        | Fault::RemoveAlive { .. }
        | Fault::MoveNode { .. }
        | Fault::UpgradeLibrary { .. }
        | Fault::LoseSite { .. }
        | Fault::SwitchToSite { .. }
        | Fault::MemberMoved { .. } => inject_host(world, fault),
        Fault::RemoteDown { .. }
        | Fault::RemoteReplaced { .. }
        | Fault::RemoteBack
        | Fault::RemoteFailover { .. }
        | Fault::PromoteCluster
        | Fault::SectionSlips { .. }
        | Fault::SectionBack
        | Fault::SitesChange { .. }
        | Fault::TakeoverWithoutLink { .. }
        | Fault::RemoteRehearsal { .. }
        | Fault::BothSitesWrite => inject_site(world, fault),
        Fault::Switchover
        | Fault::Order { .. }
        | Fault::Patch(_)
        | Fault::Tag { .. }
        | Fault::Pause { .. }
        | Fault::Resume
        | Fault::PromoteByHand { .. }
        | Fault::StartByHand { .. }
        | Fault::ReplaceLeader { .. }
        | Fault::Stop { .. }
        | Fault::Reinitialize { .. }
        | Fault::CancelBuild { .. }
        | Fault::RollingRestart { .. }
        | Fault::CancelRollingRestart
        | Fault::Reindex
        | Fault::Restart { .. } => operate(world, fault),
    }
}

/// Returns the node that `target` currently refers to, or n0 if no node has the role.
fn resolve_target(world: &World, target: Target) -> usize {
    match target {
        Target::Node(node) => node,
        Target::Holder => world.holder().unwrap_or(0),
        Target::Arbiter => world.arbiter().unwrap_or(0),
    }
}

/// Returns true if the fault cannot be applied because its host is suspended. Processes on a
/// suspended host cannot be killed.
fn targets_suspended_host(world: &World, fault: Fault) -> bool {
    match fault {
        Fault::KillDaemon { target, .. }
        | Fault::Freeze { target, .. }
        | Fault::Tag { target, .. }
        | Fault::KillPostgres { target }
        | Fault::MoveData { target, .. }
        | Fault::LoseData { target } => world.network.is_suspended(resolve_target(world, target)),
        _ => false,
    }
}

/// Schedules the fault that ends the current one.
fn schedule(world: &mut World, ms: Millis, fault: Fault) {
    world.ctx.after(ms, Event::Fault(Box::new(fault)));
}

fn inject_process(world: &mut World, fault: Fault) {
    match fault {
        Fault::KillDaemon { target, back_ms } => {
            let node = resolve_target(world, target);
            world.hosts[node].kill_daemon("kill -9", &mut world.network, &mut world.ctx);
            world.ctx.on_host(node, back_ms, HostEvent::StartDaemon);
        }
        Fault::Freeze { target, ms } => {
            let node = resolve_target(world, target);
            world.hosts[node].frozen = world.hosts[node].daemon.is_some();
            schedule(world, ms, Fault::Thaw { node });
        }
        Fault::Thaw { node } => world.hosts[node].thaw(&mut world.ctx),
        Fault::Start { node } => {
            world.hosts[node].is_away = false;
            world.ctx.on_host(node, 0, HostEvent::StartDaemon);
        }
        Fault::KillPostgres { target } => {
            let node = resolve_target(world, target);
            world.hosts[node].end_postgres(false, &mut world.ctx);
        }
        Fault::TakePort { target, ms } => {
            let node = resolve_target(world, target);
            world.hosts[node].port_taken_until = world.ctx.now + ms;
        }
        Fault::DelayReplay { target, ms } => {
            let node = resolve_target(world, target);
            world.hosts[node].replay_delayed_until = world.ctx.now + ms;
        }
        Fault::HangRestoreCommand { target, ms } => {
            let node = resolve_target(world, target);
            world.hosts[node].restore_hangs_until = world.ctx.now + ms;
        }
        Fault::HangRecoveryEndCommand { target, ms } => {
            let node = resolve_target(world, target);
            world.hosts[node].end_command_hangs_until = world.ctx.now + ms;
        }
        Fault::ExceedLimits { target } => {
            let node = resolve_target(world, target);
            let host = &mut world.hosts[node];
            if host.postgres.responds() && !host.postgres.runs_as_primary() {
                blocking::block(host, Blocker::Limits, &mut world.ctx);
            }
        }
        Fault::FailOperations { target, count } => {
            let node = resolve_target(world, target);
            world.hosts[node].operations_to_fail = count;
        }
        Fault::HangOperations { target, count } => {
            let node = resolve_target(world, target);
            world.hosts[node].operations_to_hang = count;
        }
        _ => {}
    }
}

fn inject_machine(world: &mut World, fault: Fault) {
    match fault {
        Fault::PowerCut { target, ms } => {
            let node = resolve_target(world, target);
            world.hosts[node].cut_power(&mut world.network, &mut world.ctx);
            schedule(world, ms, Fault::PowerBack { node });
        }
        Fault::PowerBack { node } if !world.hosts[node].powered => {
            world.hosts[node].restore_power(&mut world.ctx);
        }
        Fault::StickDisk { target, ms } => {
            let node = resolve_target(world, target);
            world.hosts[node].disk.stuck = true;
            schedule(world, ms, Fault::Unstick { node });
        }
        Fault::Unstick { node } => world.hosts[node].unstick(&mut world.ctx),
        Fault::Journal { target, fate } => {
            let node = resolve_target(world, target);
            world.hosts[node].disk.fate = fate;
        }
        Fault::LoseData { target } => hosts::lose_all_data(world, resolve_target(world, target)),
        Fault::MoveData { target, ms } => {
            hosts::move_data(world, resolve_target(world, target), ms)
        }
        Fault::PutDataBack { node } => hosts::put_data_back(world, node),
        Fault::RemoveData { target } => hosts::remove_data(world, resolve_target(world, target)),
        _ => {}
    }
}

fn inject_network(world: &mut World, fault: Fault) {
    match fault {
        Fault::CutOneWay { from, to, ms } => {
            world.network.cut(from, to);
            schedule(world, ms, Fault::MendNode { node: from });
        }
        Fault::Isolate { target, ms } => {
            let node = resolve_target(world, target);
            world.network.isolate(node, world.hosts.len());
            schedule(world, ms, Fault::MendNode { node });
        }
        Fault::MendNode { node } => world.network.reconnect(node),
        Fault::StallStreams { ms } => world.network.stall_streams(world.ctx.now + ms),
        _ => {}
    }
}

fn inject_host(world: &mut World, fault: Fault) {
    match fault {
        Fault::Sleep { target, ms } => hosts::suspend(world, resolve_target(world, target), ms),
        Fault::Wake { node } => world.hosts[node].wake(&mut world.network, &mut world.ctx),
        Fault::WipeState { target, ms } => {
            hosts::wipe_state(world, resolve_target(world, target), ms);
        }
        Fault::Replace { target, ms } => hosts::replace(world, resolve_target(world, target), ms),
        Fault::RemoveMember { target, ms } => {
            hosts::remove_member(world, resolve_target(world, target), ms)
        }
        Fault::OrderRemoval { by, id } => hosts::order_removal(world, by, id),
        Fault::Stranger { target, runs } => {
            hosts::install_foreign_cluster(world, resolve_target(world, target), runs)
        }
        Fault::ComesLate { node, ms } => hosts::start_late(world, node, ms),
        Fault::RemoveAlive { target, ms } => {
            members::remove_alive(world, resolve_target(world, target), ms)
        }
        Fault::MoveNode { target } => members::move_node(world, resolve_target(world, target)),
        Fault::LoseSite { target, ms } => {
            local_sites::lose(world, resolve_target(world, target), ms)
        }
        Fault::SwitchToSite { target } => {
            local_sites::switch_to(world, resolve_target(world, target))
        }
        Fault::UpgradeLibrary { target } => {
            let node = resolve_target(world, target);
            world.hosts[node].library += 1;
        }
        Fault::MemberMoved { node } => members::announce_address(world, node),
        _ => {}
    }
}

fn inject_site(world: &mut World, fault: Fault) {
    match fault {
        Fault::RemoteDown { ms } => {
            sites::remote_fails(world);
            schedule(world, ms, Fault::RemoteBack);
        }
        Fault::RemoteReplaced { ms } => {
            world.remote.replaced = true;
            schedule(world, ms, Fault::RemoteBack);
        }
        Fault::RemoteBack => sites::remote_returns(world),
        Fault::RemoteFailover { lost_records } => sites::fail_over_remote(world, lost_records),
        Fault::PromoteCluster => sites::promote_cluster(world),
        Fault::SectionSlips { ms } if world.remote.up => {
            operator::remove_section(world);
            schedule(world, ms, Fault::SectionBack);
        }
        Fault::SectionBack if !world.ctx.story_has_ended() => operator::write_section(world),
        Fault::SitesChange { ms } => sites::swap_roles(world, ms),
        Fault::BothSitesWrite => sites::both_write(world),
        Fault::TakeoverWithoutLink { ms } if handover::take_over_without_link(world, ms) => {
            schedule(world, ms, Fault::RemoteBack);
        }
        Fault::RemoteRehearsal { ms } => world.remote.handover.rehearses_until = world.ctx.now + ms,
        _ => {}
    }
}

fn operate(world: &mut World, fault: Fault) {
    match fault {
        Fault::Switchover => operator::request_switchover(world),
        Fault::Order { target, failover, in_ms } => {
            operator::request_leader(world, resolve_target(world, target), failover, in_ms);
        }
        Fault::Patch(settings) => operator::change_settings(world, settings),
        Fault::Tag { target, tag } => operator::tag(world, resolve_target(world, target), tag),
        Fault::Pause { ms } => {
            operator::pause(world);
            schedule(world, ms, Fault::Resume);
        }
        Fault::Resume => operator::resume(world),
        Fault::PromoteByHand { target } => {
            operator::promote_manually(world, resolve_target(world, target))
        }
        Fault::StartByHand { target } => manual_start::start(world, resolve_target(world, target)),
        Fault::ReplaceLeader { target } => {
            operator::replace_leader(world, resolve_target(world, target))
        }
        Fault::Stop { target, ms } => operator::stop(world, resolve_target(world, target), ms),
        Fault::Reinitialize { target } => {
            let node = resolve_target(world, target);
            world.checks.reinitialized.insert(node);
            // Every other node gets a delta copy. The simulated tool cannot keep data.
            let has_tool = world.ctx.plan.has_tool || world.ctx.plan.follows_only_archive();
            let keep_data = (node % 2 == 1 && !has_tool).then_some(true);
            operator::request(world, node, |requests| {
                (requests.reinitialize, requests.build.keep_data) = (true, keep_data);
            });
        }
        Fault::Restart { target } => {
            operator::request(world, resolve_target(world, target), |requests| {
                requests.restart = true
            });
        }
        Fault::RollingRestart { in_place, switch_back } => {
            rollout::start(world, in_place, switch_back)
        }
        Fault::CancelRollingRestart => rollout::cancel(world),
        Fault::Reindex => sort_order::reindex(world),
        Fault::CancelBuild { target } => {
            let node = resolve_target(world, target);
            let builds =
                world.hosts[node].daemon.as_ref().is_some_and(|daemon| daemon.is_building());
            operator::request(world, node, |requests| requests.cancel_build = builds);
        }
        _ => {}
    }
}

/// Ends all faults, so that every host is powered on, connected and has a working disk.
pub fn heal(world: &mut World) {
    world.ctx.log(NO_NODE, "ALL FAULTS END");
    world.ctx.healed = true;
    world.ctx.faulted_at = world.ctx.now;
    world.checks.calm.disturbed_at = world.ctx.now;
    world.checks.costs.restart(world.ctx.now);
    world.network.heal();
    sites::hand_over(world);
    sort_order::heal(world);
    operator::schedule_check(&mut world.ctx);
    for node in 0..world.hosts.len() {
        operator::tag(world, node, Tag::Nothing);
        let (host, ctx) = (&mut world.hosts[node], &mut world.ctx);
        host.disk.fate = JournalFate::Well;
        host.is_away = false;
        (host.operations_to_fail, host.operations_to_hang) = (0, 0);
        (host.port_taken_until, host.replay_delayed_until) = (0, 0);
        host.wake(&mut world.network, ctx);
        host.unstick(ctx);
        host.thaw(ctx);
        if !host.powered {
            host.restore_power(ctx);
        } else if host.daemon.is_none() {
            ctx.on_host(node, 100, HostEvent::StartDaemon);
        }
    }
}
