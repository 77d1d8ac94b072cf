//! Decides whether a planned leader change must wait until the clients of slots can continue from the
//! successor (P11). The leader stays in service meanwhile (P10).
use super::{is_primary, purpose};
use crate::cluster::Millis;
use crate::cluster::facts::slot_gap::{SlotClient, SlotGap, WAIT_MS};
use crate::cluster::facts::{Facts, Phase};
use crate::cluster::failover::eligibility::may_lead;
use crate::cluster::progress::{Measure, Progress, Step};
use crate::cluster::slots::watch::{Observation, stranded_clients};
use crate::cluster::stop::is_in_service;
use crate::flow::node::State;
use crate::flow::planned_stop::{ClientDecision, Purpose};
use crate::node::situation::{HandOver, Situation};

/// A possible successor's name and one of its gaps.
type Gap = (String, SlotGap);

#[derive(Clone, Debug)]
struct Wait {
    /// The switchover, or `None` for a stop of the daemon.
    hand_over: Option<HandOver>,
    began: Millis,
    progress: Progress,
}

/// The leader's wait for the clients of its physical slots.
#[derive(Clone, Debug, Default)]
pub struct ClientWait {
    /// It lasts as long as its request, so that the request has one time limit.
    wait: Option<Wait>,
    decision: Option<ClientDecision>,
    /// The gaps that have caused the decision.
    gaps: Vec<Gap>,
}

impl ClientWait {
    /// Decides about the requests in `s`. `is_hurried` means that
    /// the daemon has received a second stop signal.
    pub(super) fn review(
        &mut self,
        s: &Situation,
        state: Option<State>,
        seen: &Observation,
        is_hurried: bool,
    ) {
        let known = std::mem::take(self);
        let hand_over = s.hand_over.clone().filter(|it| it.candidate.is_some());
        if !changes_leader(s, state, hand_over.is_some()) {
            return;
        }
        let request = hand_over.as_ref().map(|it| &it.request);
        let is_switchover = request.is_some_and(|it| it.leader.is_some());
        let is_stop = request.is_none() && seen.report(seen.own).is_some_and(is_in_service);
        self.wait = known.wait.filter(|it| it.hand_over.as_ref().map(|it| &it.request) == request);

        let successors = successors(seen, hand_over.as_ref());
        // A candidate that briefly reports no server still has its gaps.
        let is_unknown = successors.is_empty() && is_switchover && self.wait.is_some();
        let all = if is_unknown { known.gaps } else { gaps_of(successors.iter().copied()) };
        let with = |test: &dyn Fn(SlotClient) -> bool| {
            Vec::from_iter(all.iter().filter(|(_, gap)| test(gap.client)).cloned())
        };
        let blocks = |client: SlotClient| is_switchover && client.is_protected();
        // A disconnected client is not awaited if the election can choose a member with its WAL.
        let has_choice = successors.iter().any(|it| stranded_clients(it) == 0);
        let is_awaited = |it: SlotClient| it.is_streaming() || it.is_protected() && !has_choice;
        let awaited = with(&|it| (is_switchover || is_stop) && is_awaited(it));
        let began = self.wait.as_ref().map_or(seen.now, |it| it.began);
        let (decision, gaps) = match with(&blocks) {
            _ if !awaited.is_empty() && !is_hurried && seen.now < began + WAIT_MS => {
                let begin = || Progress::begin(Step::Catchup, began);
                let mut progress = self.wait.take().map_or_else(begin, |it| it.progress);
                let bytes = awaited.iter().fold(0, |sum, (_, gap)| gap.bytes.wrapping_add(sum));
                progress.observe(Measure::of_work(bytes), seen.now);
                self.wait = Some(Wait { hand_over, began, progress });
                (ClientDecision::Wait, awaited)
            }
            blocking if !blocking.is_empty() => (ClientDecision::Cancel, blocking),
            _ => {
                let best = successors.into_iter().min_by_key(|it| stranded_clients(it));
                (ClientDecision::Proceed, gaps_of(best))
            }
        };
        (self.decision, self.gaps) = ((!gaps.is_empty()).then_some(decision), gaps);
    }

    /// Returns the last decision, or `None` if no request is due or the successor has no gap.
    pub fn decision(&self) -> Option<ClientDecision> {
        self.decision
    }

    /// Explains the decision.
    pub fn reason(&self) -> String {
        let gaps = Vec::from_iter(self.gaps.iter().map(|(name, gap)| gap.describe(name)));
        let gaps = gaps.join(", and ");
        match self.decision {
            Some(ClientDecision::Wait) => {
                format!("{gaps}; waiting up to {} s for the client to catch up", WAIT_MS / 1000)
            }
            Some(ClientDecision::Cancel) => format!(
                "{gaps}; retry when the client has caught up, choose another candidate, or skip \
                 this check with `surus ctl failover`"
            ),
            _ => format!("{gaps}; the client may need the archive or a new copy"),
        }
    }

    fn waiting(&self) -> Option<&Wait> {
        self.wait.as_ref().filter(|_| self.decision == Some(ClientDecision::Wait))
    }

    pub(super) fn is_active(&self) -> bool {
        self.wait.is_some()
    }

    pub(super) fn phase(&self) -> Option<Phase> {
        self.waiting()?.hand_over.as_ref().map(|_| Phase::Demoting)
    }

    /// Shows the wait in the leader's report.
    pub(super) fn describe(&self, facts: &mut Facts, now: Millis) {
        let Some((wait, (_, gap))) = self.waiting().zip(self.gaps.first()) else { return };
        if let Some(phase) = self.phase() {
            (facts.phase, facts.phase_ms) = (phase, now.saturating_sub(wait.began));
        }
        facts.step = Some(wait.progress.report(now));
        facts.shutdown_waits_for = Some(format!("the client of slot \"{}\"", gap.slot));
    }
}

/// Returns true if a request would make this running leader release its lease.
fn changes_leader(s: &Situation, state: Option<State>, has_candidate: bool) -> bool {
    let is_primary = is_primary(state);
    let releases = match purpose(s, is_primary) {
        Some(Purpose::Switchover | Purpose::DaemonStop) => true,
        _ => has_candidate && !is_primary,
    };
    releases && s.local.postmaster_alive && (is_primary || state == Some(State::StandbyLeading))
}

/// Returns the reports of the running standbys that may take over.
fn successors<'a>(seen: &Observation<'a>, hand_over: Option<&HandOver>) -> Vec<&'a Facts> {
    let sync = seen.cluster.sync.as_ref().filter(|sync| !sync.sync_standby.is_empty());
    let is_wanted = |name: &String| match hand_over {
        Some(it) => it.candidate.as_ref() == Some(name),
        None => sync.is_none_or(|sync| sync.sync_standby.contains(name)),
    };
    let members = seen.cluster.members.iter();
    let wanted = members.filter(|(id, member)| **id != seen.own && is_wanted(&member.name));
    let able = wanted.filter_map(|(id, member)| may_lead(member, seen.report(*id)).ok());
    able.filter(|facts| facts.sql.is_some()).collect()
}

fn gaps_of<'a>(members: impl IntoIterator<Item = &'a Facts>) -> Vec<Gap> {
    let of_member =
        |facts: &'a Facts| facts.slot_gaps.iter().map(|gap| (facts.name.clone(), gap.clone()));
    members.into_iter().flat_map(of_member).collect()
}

#[cfg(test)]
mod tests;
