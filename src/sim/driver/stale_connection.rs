//! Closes the replication connections that are still stuck after an outage, by the daemon's rules.
use crate::engine::world::World;
use crate::postgres::wal::lsn_of;
use surus_pure::cluster::Millis;
use surus_pure::cluster::facts::sql::{SqlFacts, Walsender};
use surus_pure::node::standby::stale_connection::{End, IDLE_MS, Local, Stale};
use surus_pure::node::status;

/// Runs one round of the daemon's check, if connections can stall in this run.
pub(crate) fn check(world: &mut World, at: usize) {
    if world.ctx.environment.tcp_backoff && world.hosts[at].may_begin_task() {
        for stale in observe(world, at).unwrap_or_default() {
            close(world, at, &stale);
        }
    }
}

fn observe(world: &mut World, at: usize) -> Option<Vec<Stale>> {
    let (sql, host) = (with_stalled_senders(world, at)?, &world.hosts[at]);
    let upstream = host.postgres.server.as_ref()?.upstream.and_then(|from| world.hosts.get(from));
    let upstream = upstream.map(|source| source.name.clone());
    let (now, phase) = (host.local(&world.ctx), host.state().map(status::phase)?);
    let is_in_service = phase.serves() && !host.guard_has_suspended(&world.ctx);
    let daemon = world.hosts[at].daemon.as_mut()?;
    let core = &daemon.core;
    let is_managed = is_in_service && !core.cluster().is_paused();
    let local = Local { sql: &sql, upstream: upstream.as_deref(), is_managed };
    let others = core.received_facts().iter().filter(|(id, _)| **id != core.id());
    Some(daemon.connections.observe(now, local, others.map(|(_, it)| (it.heard_at, &*it.facts))))
}

/// Returns the last poll with the WAL senders of stalled connections. The simulated poll omits a
/// silent sender sooner than PostgreSQL does.
fn with_stalled_senders(world: &World, at: usize) -> Option<SqlFacts> {
    let host = &world.hosts[at];
    let mut sql = host.daemon.as_ref()?.published.as_ref()?.sql.clone()?;
    let senders = &host.postgres.server.as_ref()?.senders;
    let stalls = world.ctx.stalls.lasting(world.ctx.now);
    for (standby, _) in stalls.filter(|(_, it)| it.link.from == at && it.has_sender) {
        sql.replication.extend(senders.get(&standby).map(|sender| Walsender {
            application_name: world.hosts[standby].name.clone(),
            flush_lsn: lsn_of(sender.flushed),
            ..Walsender::default()
        }));
    }
    Some(sql)
}

/// Terminates the local end of the connection, unless it is new or has made progress.
fn close(world: &mut World, at: usize, stale: &Stale) {
    let Some(peer) = world.hosts.iter().position(|host| host.name == stale.member) else { return };
    let (postgres, ctx) = (&mut world.hosts[at].postgres, &mut world.ctx);
    let (responds, now) = (postgres.responds(), ctx.now);
    let Some(server) = postgres.server.as_mut().filter(|_| responds) else { return };
    let is_old = |heard_at: Millis| heard_at + stale.restored_ms < now;
    let is_closed = match stale.end {
        End::Receiver => {
            let is_idle = |heard_at: &mut Millis| is_old(*heard_at) && *heard_at + IDLE_MS < now;
            let is_closed = server.streamed_at.take_if(is_idle).is_some();
            ctx.stalls.between(peer, at).into_iter().for_each(|it| it.has_receiver &= !is_closed);
            is_closed
        }
        End::Sender(flushed) => {
            let sender = server.senders.get(&peer);
            let is_closed =
                sender.is_some_and(|it| is_old(it.seen_at) && lsn_of(it.flushed) <= flushed);
            server.senders.retain(|standby, _| !is_closed || *standby != peer);
            ctx.stalls.between(at, peer).into_iter().for_each(|it| it.has_sender &= !is_closed);
            is_closed
        }
    };
    if is_closed {
        ctx.log(at, &format!("closed the replication connection to {}", stale.member));
    }
}

#[cfg(test)]
mod tests {
    use crate::plan::Plan;
    use crate::testing::{run, run_until};

    /// TCP alone would keep the connection silent for another 20 s.
    #[test]
    fn standby_streams_soon_after_partition() {
        let (mut world, leader) = run(Plan { heal_at: 600_000, ..Plan::quiet(1, 3) }, 20_000);
        let standby = (leader + 1) % 3;
        world.ctx.environment.tcp_backoff = true;
        world.network.isolate(standby, 3);
        run_until(&mut world, 40_000);
        let written = world.hosts[leader].postgres.flushed();
        world.network.reconnect(standby);
        run_until(&mut world, 40_200);
        assert_eq!(world.ctx.stalls.lasting(world.ctx.now).count(), 1);
        run_until(&mut world, 48_000);
        assert!(world.hosts[standby].postgres.flushed() > written);
    }
}
