//! Configures a standby with the sources of WAL that the daemon's rule decides.
use super::archive::recovery_timeline;
use super::situation::dynamic;
use super::{standby_maintenance, supervision};
use crate::engine::context::Context;
use crate::model::archive::Site;
use crate::model::daemon::Daemon;
use crate::model::host::Host;
use crate::postgres::replication::node_of;
use surus_pure::consensus::Consensus;
use surus_pure::node::standby::repair::Symptom;
use surus_pure::node::standby::wal_sources::{
    Archive, RestoreCommands, Restrictions, SourceInputs, WalSources,
};
use surus_pure::node::status;
use surus_pure::operation::Source;

/// The restore_command of `postgresql.recovery_conf`, which reads this site's archive.
const OWN_COMMAND: &str = "fetch this-site %f %p";

/// Configures a standby that has just been started, so that it follows no foreign timeline.
pub(crate) fn write_at_start(host: &mut Host, selected: Option<&Source>, ctx: &mut Context) {
    write(host, selected, ctx);
    let Some(target) = recovery_timeline::target(host, ctx) else { return };
    if target.collides() {
        supervision::report(host, Symptom::ArchiveSkipped, ctx);
    }
    let restrictions = Restrictions { last_timeline: target.fixed(), ..restrictions(host) };
    let Some(sources) = decide(host, selected, restrictions, ctx) else { return };
    if let Some(server) = &mut host.postgres.server {
        server.recovery.target_timeline = sources.target_timeline;
    }
    apply(host, selected, sources, ctx);
}

/// Configures a running standby. `selected` is the upstream that a flow has selected.
pub(crate) fn write(host: &mut Host, selected: Option<&Source>, ctx: &Context) {
    if let Some(sources) = decide(host, selected, restrictions(host), ctx) {
        apply(host, selected, sources, ctx);
    }
}

/// Applies changed findings and settings to a standby that Surus has configured.
pub(crate) fn write_again(host: &mut Host, ctx: &Context) {
    let Some(server) = &host.postgres.server else { return };
    if server.in_recovery && server.recovery.sources.is_some() {
        let selected = server.recovery.selected.clone();
        write(host, selected.as_ref(), ctx);
    }
}

/// Runs the daemon's housekeeping, which updates the files of a standby in service.
pub(crate) fn maintain(host: &mut Host, ctx: &Context) {
    let serves = host.state().map(status::phase).unwrap_or_default().serves();
    if serves && host.postgres.server.as_ref().is_some_and(|server| server.accepts) {
        write_again(host, ctx);
    }
}

fn restrictions(host: &Host) -> Restrictions {
    let mut restrictions = standby_maintenance::restrictions(host);
    if let Some((daemon, cluster)) = host.daemon.as_ref().zip(host.postgres.cluster()) {
        restrictions.awaits_first_promotion =
            daemon.core.cluster().awaits_first_promotion(&host.name, cluster.wal.timeline());
    }
    restrictions
}

fn decide(
    host: &Host,
    upstream: Option<&Source>,
    restrictions: Restrictions,
    ctx: &Context,
) -> Option<WalSources> {
    let Daemon { core, remote, .. } = host.daemon.as_ref()?;
    let dynamic = dynamic(core, ctx);
    let of_section = dynamic.standby_cluster.as_ref().and_then(|it| it.restore_command.as_deref());
    let commands = RestoreCommands {
        former_site: former_command(host, core, ctx),
        configured: of_section.or(ctx.environment.archive.map(|_| OWN_COMMAND)),
        from_copy: None,
    };
    Some(WalSources::decide(SourceInputs {
        upstream,
        preference: &remote.preference,
        dynamic,
        tags: &host.member.tags,
        remote_slot: remote.slot.verdict(),
        commands,
        restrictions,
    }))
}

/// Returns the other site's command from the last written files, while it may have needed WAL.
fn former_command<'a>(host: &Host, core: &Consensus, ctx: &'a Context) -> Option<&'a str> {
    if host.wal_files.restores_from != Some(Site::Remote) {
        return None;
    }
    let writes = core.reports(host.local(ctx)).all().any(|facts| facts.is_writable());
    let timeline = host.postgres.cluster()?.wal.timeline();
    if !core.cluster().needs_former_remote_archive(timeline, writes) {
        return None;
    }
    ctx.first_config.standby_cluster.as_ref()?.restore_command.as_deref()
}

fn apply(host: &mut Host, selected: Option<&Source>, sources: WalSources, ctx: &Context) {
    host.wal_files.restores_from = match &sources.archive {
        Archive::Command(command) if command == OWN_COMMAND => Some(Site::Own),
        Archive::Command(_) => Some(Site::Remote),
        Archive::Unmanaged | Archive::Disabled => None,
    };
    let Some(server) = &mut host.postgres.server else { return };
    server.upstream = sources.upstream.as_ref().and_then(|it| node_of(it, ctx.plan.nodes));
    server.recovery.lacks_archive = sources.archive == Archive::Disabled;
    server.recovery.selected = selected.cloned();
    server.recovery.sources = Some(sources);
}
