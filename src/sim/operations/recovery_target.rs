//! Simulates `AwaitRecovery` and `CheckTarget`. The restored server leaves recovery at its target.
use crate::engine::context::Context;
use crate::engine::event::HostEvent;
use crate::model::daemon::Progress::{self, Again, Done};
use crate::model::daemon::Work;
use crate::model::host::Host;
use crate::postgres::blocking::is_blocked;
use surus_pure::operation::Report;

pub fn await_recovery(host: &mut Host, work: &mut Work, ctx: &mut Context) -> Progress {
    let fails = ctx.fails();
    let Some(server) = &host.postgres.server else {
        return Progress::failed("PostgreSQL exited during recovery");
    };
    if server.accepts && !server.in_recovery {
        return Done(Report::Done);
    }
    if is_blocked(host) {
        // The server reaches its target only after restore_command has returned.
        work.generation = None;
        return Again(50);
    }
    if work.generation.is_none() && server.accepts {
        let generation = server.generation;
        work.generation = Some(generation);
        if fails {
            return Done(Report::Rejected("recovery ended before its target was reached".into()));
        }
        let took = ctx.rng.between(50, 4000);
        ctx.on_host(host.at, took, HostEvent::PgPromoted { generation });
    }
    Again(50)
}

pub fn check_target() -> Progress {
    Done(Report::Recovered(Default::default()))
}
