//! Archives the history files below a primary's timeline, by the daemon's rule.
use crate::engine::context::Context;
use crate::model::archive::File;
use crate::model::daemon::{Daemon, HistoryPass};
use crate::model::host::Host;
use crate::postgres::archiver::can_archive;
use surus_pure::flow::node::State;
use surus_pure::postgres::wal::history_offers::{Answer, Archive, Offers};

/// The number of offers in one round. A leader can therefore fail in the middle of a pass.
const OFFERS_PER_ROUND: usize = 8;
/// The duration of one offer, in ms.
const OFFER_MS: u64 = 100;

/// Runs one round of the daemon's task. A pass that leaves a file missing is repeated.
pub(crate) fn archive(host: &mut Host, ctx: &mut Context) {
    if ctx.environment.archive.is_none() {
        return;
    }
    let leads = host.state() == Some(State::Leading) && host.postgres.accepts_writes();
    let Some(daemon) = &mut host.daemon else { return };
    learn_progress(daemon);
    let (true, Some(cluster)) = (leads, host.postgres.cluster()) else { return };
    let (own, is_accepted) = (cluster.wal.timeline(), can_archive(ctx));
    let archive = ctx.archives.own_mut(cluster.system_identifier);
    let is_finished = daemon.archived_histories == Some(own);
    // A reader must find the leader's own history as soon as it finds that of a skipped ID.
    if is_finished || own > 1 && archive.history(own).is_none() {
        return;
    }
    let history = cluster.wal.history();
    let known =
        Archive { complete_to: daemon.archived_histories, is_readable: true, is_library: false };
    let mut pass = match daemon.history_pass.take() {
        Some(pass) if pass.timeline == own => pass,
        _ => HistoryPass { timeline: own, offers: Offers::new(own, &history, known) },
    };
    for _ in 0..OFFERS_PER_ROUND {
        let Some(timeline) = pass.offers.next_id() else {
            if pass.offers.missing().is_empty() {
                daemon.archived_histories = Some(own);
            }
            return;
        };
        let answer = if archive.history(timeline).is_some() {
            Answer::Present
        } else if is_accepted {
            archive.store(File::history(timeline, &history));
            Answer::Accepted
        } else {
            Answer::Rejected
        };
        pass.offers.record(answer, OFFER_MS);
    }
    daemon.history_pass = Some(pass);
}

/// Adopts the newest timeline up to which a member knows all histories to be archived.
fn learn_progress(daemon: &mut Daemon) {
    let reports = daemon.core.received_facts().values();
    let newest = reports.filter_map(|it| it.facts.archived_histories).max();
    daemon.archived_histories = daemon.archived_histories.max(newest);
}
