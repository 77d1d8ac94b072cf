//! Applies the faults that block the recovery of a host's server.
use super::recovery::Blocker;
use crate::engine::context::Context;
use crate::model::host::Host;
use crate::plan::long_steps::Kind;

/// Blocks the recovery of the host's server, unless it is already blocked.
pub fn block(host: &mut Host, blocker: Blocker, ctx: &mut Context) {
    let Some(server) = &mut host.postgres.server else { return };
    if server.recovery.blocked.is_none() {
        server.recovery.blocked = Some((blocker, ctx.now));
        ctx.log(host.at, &format!("recovery is blocked by {blocker:?}"));
    }
}

/// Runs restore_command, if the host's server is a standby that has one. Returns false if recovery
/// is blocked.
pub(crate) fn try_archive(host: &mut Host, ctx: &mut Context) -> bool {
    let server = host.postgres.server.as_ref();
    let runs = server.is_some_and(|server| server.in_recovery && !server.recovery.lacks_archive);
    // A long replay advances, so it has the WAL that it needs.
    let replays = ctx.remaining_ms(host.at, &[Kind::Promotion]).is_some();
    if runs && !replays && ctx.now < host.restore_hangs_until {
        block(host, Blocker::RestoreCommand, ctx);
    }
    !is_blocked(host)
}

pub(crate) fn is_blocked(host: &Host) -> bool {
    host.postgres.server.as_ref().is_some_and(|server| server.recovery.blocked.is_some())
}
