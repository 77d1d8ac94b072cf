//! Ranks the candidates for the next leader and produces a verdict for each member, following the
//! order of Patroni's candidate rules.
use std::cmp::Reverse;

use super::backlog::{ReplayCost, streaming_lag};
use super::eligibility::{Candidate, Election, Ineligible, eligible};
use crate::cluster::consistency::is_unfit;
use crate::cluster::facts::Facts;
use crate::cluster::slots::watch::stranded_clients;
use crate::cluster::state::{ClusterState, MemberVerdict};
use crate::postgres::wal::lsn::Lsn;
use crate::stored::verdict::OTHER_HISTORY;

const RETAINS_MORE: &str = "retains the WAL of more physical slots";

/// Returns the winner's ID and a verdict for each member.
///
/// `last_primary` wins a tie that the names would otherwise decide.
pub fn rank(
    election: &Election,
    candidates: &[Candidate],
    last_primary: Option<u64>,
) -> (Option<u64>, Vec<MemberVerdict>) {
    let score = |candidate: &Candidate| {
        let was_primary = last_primary == Some(candidate.id);
        evaluate(election, candidates, candidate).map(|score| Score { was_primary, ..score })
    };
    let evaluated: Vec<(&Candidate, Result<Score, Ineligible>)> =
        candidates.iter().map(|c| (c, score(c))).collect();
    let best = evaluated
        .iter()
        .filter_map(|(c, j)| j.as_ref().ok().map(|score| (score, *c)))
        .max_by(|(a, x), (b, y)| a.cmp(b).then_with(|| y.member.name.cmp(&x.member.name)));
    let others = evaluated.iter().filter(|(c, _)| best.is_none_or(|(_, it)| it.id != c.id));
    let others: Vec<(&Score, &str)> =
        others.filter_map(|(c, j)| Some((j.as_ref().ok()?, c.member.name.as_str()))).collect();
    let (cluster, best_of) = (election.cluster, (best, others.as_slice()));
    let verdicts = evaluated.iter().map(|(c, j)| verdict(cluster, c, j, best_of)).collect();
    (best.map(|(_, c)| c.id), verdicts)
}

/// Returns the name of the best candidate in `among`. `all` is every member, even the last leader.
pub fn furthest<'a>(
    election: &Election,
    all: &[Candidate],
    among: impl Iterator<Item = &'a Candidate<'a>>,
) -> Option<&'a str> {
    let scored = among.filter_map(|c| Some((evaluate(election, all, c).ok()?, &c.member.name)));
    let best = scored.max_by(|(a, x), (b, y)| a.cmp(b).then_with(|| y.cmp(x)));
    best.map(|(_, name)| name.as_str())
}

/// The sort key of a candidate. The criteria, in order, are: named by the operator, the cluster's
/// sort order, a working Raft log, no failed promotion, timeline, WAL position, number of ready
/// logical slots, WAL for the permanent slots in use, site, priority, replay backlog, WAL for other
/// slots, and having been the primary.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Score {
    wanted: bool,
    /// Only a standby cluster considers a member with another order without a request.
    sorts_alike: bool,
    /// A member whose Raft log hangs would be chosen again and again without using its lease.
    writes_log: bool,
    failed: Reverse<Option<FailedPromotion>>,
    /// `slots`, `stranded` and `in_site` while a leader with a site is running. They then come
    /// first, because the candidate receives all WAL before it takes over.
    planned: Option<(usize, Reverse<usize>, bool)>,
    timeline: u32,
    position: Lsn,
    slots: usize,
    stranded: Reverse<usize>,
    /// Whether the member is in the preferred site.
    in_site: bool,
    priority: i64,
    replay: Reverse<ReplayCost>,
    /// All slot gaps. They rank late, so that a forgotten slot overrides no setting.
    gaps: Reverse<usize>,
    was_primary: bool,
}

impl Score {
    fn wal_position(&self) -> (u32, Lsn) {
        (self.timeline, self.position)
    }
}

fn evaluate(
    election: &Election,
    candidates: &[Candidate],
    candidate: &Candidate,
) -> Result<Score, Ineligible> {
    let (timeline, position) = eligible(election, candidates, candidate)?;
    let position = switchover_position(election, candidates, candidate).unwrap_or(position);
    let priority = candidate.fresh.map_or(0, Facts::failover_priority);
    let replay = Reverse(candidate.fresh.map(ReplayCost::of).unwrap_or_default());
    let slots = candidate.fresh.map_or(0, |facts| facts.logical_slots_ready);
    let failed = candidate.fresh.filter(|_| !election.cluster.only_follows(election.dynamic));
    let failed = Reverse(failed.and_then(|it| failed_promotion(election.cluster, it)));
    let stranded = Reverse(candidate.fresh.map_or(0, stranded_clients));
    let gaps = Reverse(candidate.fresh.map_or(0, |facts| facts.slot_gaps.len()));
    let wanted = election.wants(candidate.member);
    let site = election.cluster.preferred_site();
    let in_site = site.is_some() && candidate.member.site() == site;
    let planned = (election.leader_runs && site.is_some()).then_some((slots, stranded, in_site));
    let was_primary = false;
    Ok(Score {
        wanted,
        sorts_alike: !candidate.fresh.is_some_and(|it| election.cluster.sorts_differently(it)),
        writes_log: !candidate.fresh.is_some_and(|facts| facts.derived.raft_log_hangs),
        failed,
        planned,
        timeline,
        position,
        slots,
        stranded,
        in_site,
        priority,
        replay,
        gaps,
        was_primary,
    })
}

/// Returns the position of a streaming standby as of the running leader's report. Otherwise the
/// member that reported last would be furthest ahead. A standby that keeps up counts as having all
/// WAL, because it receives the rest during the leader's shutdown.
fn switchover_position(
    election: &Election,
    all: &[Candidate],
    candidate: &Candidate,
) -> Option<Lsn> {
    let lease = election.cluster.lease.as_ref().filter(|_| election.leader_runs)?;
    let leader = all.iter().find(|it| it.id == lease.holder)?.fresh?.sql.as_ref()?;
    let lag = streaming_lag(leader, candidate.fresh?)?;
    let keeps_up = lag <= election.dynamic.maximum_lag_on_failover;
    Some(Lsn(if keeps_up { u64::MAX } else { leader.position().0.saturating_sub(lag) }))
}

/// The position of a failed promotion in the order of all attempts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct FailedPromotion {
    timeline: u32,
    /// The epoch of the grant, if it is still recorded. Several grants can reserve one timeline.
    epoch: Option<u64>,
}

/// Returns this member's last failed promotion, unless a leader has started a timeline since. Such
/// a member would probably fail again, and would be chosen indefinitely if it is furthest ahead.
/// Among several such members, the one that failed first is preferred.
fn failed_promotion(cluster: &ClusterState, facts: &Facts) -> Option<FailedPromotion> {
    if facts.sql.as_ref()?.timeline >= facts.failed_timeline {
        return None;
    }
    let grant = cluster.decisions.iter().rfind(|it| it.winner.as_ref() == Some(&facts.name));
    Some(FailedPromotion { timeline: facts.failed_timeline, epoch: grant.map(|it| it.epoch) })
}

/// The score and name of each eligible member except the best.
type Rivals<'a> = [(&'a Score, &'a str)];

/// Returns one candidate's verdict.
fn verdict(
    cluster: &ClusterState,
    candidate: &Candidate,
    evaluated: &Result<Score, Ineligible>,
    (best, others): (Option<(&Score, &Candidate)>, &Rivals),
) -> MemberVerdict {
    let (outcome, rule, inputs) = match evaluated {
        Err(why) => {
            let name = &candidate.member.name;
            match candidate.fresh.and_then(|facts| cluster.cutover_obstacle(name, facts)) {
                Some(rule) => ("refused", rule.to_owned(), String::new()),
                None => ("refused", why.to_string(), why.inputs()),
            }
        }
        Ok(score) => {
            let site = cluster.preferred_site().unwrap_or_default();
            let mut inputs = format!(
                "timeline={} position={} slots={} priority={}",
                score.timeline, score.position, score.slots, score.priority
            );
            inputs
                .extend(candidate.fresh.filter(|it| is_unfit(it, cluster)).map(|_| OTHER_HISTORY));
            match best.filter(|(_, winner)| winner.id != candidate.id) {
                Some((ahead, winner)) => {
                    ("eligible", reason_for_losing(score, ahead, &winner.member.name, site), inputs)
                }
                None => ("chosen", reason_for_winning(score, others, site), inputs),
            }
        }
    };
    let idle = cluster.inactive_request_reason(&candidate.member.name);
    let order = idle.map(|why| format!(" order=\"{why}\"")).unwrap_or_default();
    MemberVerdict {
        member: candidate.member.name.clone(),
        outcome: outcome.into(),
        rule,
        inputs: inputs + &order,
    }
}

/// Returns the criterion that decided between the winner and the best of the `others`.
fn reason_for_winning(own: &Score, others: &[(&Score, &str)], site: &str) -> String {
    if own.wanted {
        return "was named by the operator".to_owned();
    }
    if let Some((_, name)) = others.iter().find(|(it, _)| own.sorts_alike && !it.sorts_alike) {
        return format!("is preferred because {name} sorts text differently");
    }
    let ranks_higher =
        |it: &Score| !it.writes_log && Score { writes_log: true, ..it.clone() } >= *own;
    if let Some((_, name)) = others.iter().find(|(it, _)| own.writes_log && ranks_higher(it)) {
        return format!("is preferred because the Raft log of {name} hangs");
    }
    if others.iter().any(|(other, _)| other.wal_position() > own.wal_position()) {
        return "is preferred over a member that is further ahead but whose last promotion failed"
            .to_owned();
    }
    let tied = others.iter().filter(|(other, _)| other.wal_position() == own.wal_position());
    let Some((other, name)) = tied.max_by_key(|(score, name)| (*score, Reverse(*name))) else {
        let rule =
            if others.is_empty() { "is the only eligible member" } else { "is furthest ahead" };
        return rule.to_owned();
    };
    let criterion = match () {
        () if own.failed != other.failed => format!("because the last promotion of {name} failed"),
        () if own.slots != other.slots => "because it has more logical slots ready".to_owned(),
        () if own.stranded != other.stranded => format!("because it {RETAINS_MORE}"),
        () if own.in_site != other.in_site => format!("because it is in site {site}"),
        () if own.priority != other.priority => "by failover_priority".to_owned(),
        () if own.replay != other.replay => "because it can finish WAL replay sooner".to_owned(),
        () if own.gaps != other.gaps => format!("because it {RETAINS_MORE}"),
        () if own.was_primary => "because it was the primary".to_owned(),
        () => "by name".to_owned(),
    };
    format!("ties with {name} at {} and is chosen {criterion}", own.position)
}

/// Returns the reason why the winner is preferred, using Patroni's wording where it exists.
fn reason_for_losing(own: &Score, winner: &Score, name: &str, site: &str) -> String {
    if winner.wanted {
        return format!("is eligible, but {name} was named by the operator");
    }
    if winner.sorts_alike != own.sorts_alike {
        return format!("is eligible, but ranks after {name} because it sorts text differently");
    }
    if winner.writes_log != own.writes_log {
        return format!("is eligible, but ranks after {name} because its own Raft log hangs");
    }
    if winner.failed != own.failed {
        return format!(
            "is eligible, but ranks after {name} because its own last promotion failed"
        );
    }
    if winner.wal_position() != own.wal_position() {
        return format!("Wal position of {name} is ahead of my wal position");
    }
    if winner.slots != own.slots {
        return format!(
            "{name} has equally tolerable WAL position and {} logical slots ready, while this node has {}",
            winner.slots, own.slots
        );
    }
    let before_gaps = |it: &Score| (it.in_site, it.priority, it.replay);
    if winner.stranded != own.stranded
        || before_gaps(winner) == before_gaps(own) && winner.gaps != own.gaps
    {
        return format!("ties with {name}, which {RETAINS_MORE}");
    }
    if winner.in_site != own.in_site {
        return format!("ties with {name}, which is preferred because it is in site {site}");
    }
    if winner.priority == own.priority && winner.replay != own.replay {
        return format!("ties with {name}, which can finish WAL replay sooner");
    }
    if winner.priority == own.priority && winner.was_primary {
        return format!("ranks equally with {name}, which was the primary");
    }
    if winner.priority == own.priority {
        return format!("ranks equally with {name}, whose name sorts first");
    }
    format!(
        "{name} has equally tolerable WAL position and priority {}, while this node has priority {}",
        winner.priority, own.priority
    )
}

#[cfg(test)]
mod tests;
