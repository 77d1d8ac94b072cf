//! Simulates `PointUpstream` and `StopStreaming`. `PointUpstream` changes a standby's upstream
//! server and starts the standby if necessary. `StopStreaming` removes the upstream server.
use super::data_directory::adopt_if_ours;
use super::start_stop;
use crate::driver::{monitor, wal_sources};
use crate::engine::world::World;
use crate::model::daemon::{Progress, Work};
use surus_pure::operation::{Report, Source, StartAs};

pub fn point_upstream(
    world: &mut World,
    at: usize,
    work: &mut Work,
    source: Option<Source>,
) -> Progress {
    if !world.hosts[at].postgres.runs() {
        return start_stop::start(world, at, work, &StartAs::Standby { source });
    }
    let host = &mut world.hosts[at];
    let ours = adopt_if_ours(host, &mut world.ctx);
    let Some(server) = host.postgres.server.as_mut().filter(|server| server.in_recovery) else {
        return Progress::failed("PostgreSQL is running as a primary");
    };
    if !ours {
        return Progress::failed("the data directory contains a different cluster");
    }
    (server.streamed_at, server.reported_at) = (None, 0);
    wal_sources::write(host, source.as_ref(), &world.ctx);
    Progress::Done(Report::Done)
}

pub fn stop_streaming(world: &mut World, at: usize) -> Progress {
    let server = world.hosts[at].postgres.server.as_mut();
    let Some(server) = server.filter(|server| server.in_recovery && server.accepts) else {
        return Progress::failed("no standby is accepting connections");
    };
    (server.streamed_at, server.reported_at) = (None, 0);
    wal_sources::write(&mut world.hosts[at], None, &world.ctx);
    monitor::poll_immediately(world, at, 0); // supersedes the result of any earlier poll
    Progress::Done(Report::Done)
}
