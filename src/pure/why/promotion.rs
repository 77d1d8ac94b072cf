//! Evaluates whether each member could be promoted now, by the rules of the election and of the
//! validation of requests.
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use crate::api::admin::switchover::{self, Action};
use crate::api::bodies::unlogged::UnloggedTables;
use crate::api::format::units::size;
use crate::api::snapshot::{Snapshot, valid_sql_facts};
use crate::cluster::RaftId;
use crate::cluster::consistency::must_be_named;
use crate::cluster::facts::Facts;
use crate::cluster::facts::sql::SqlFacts;
use crate::cluster::failover::bounds::lower_bound::Sources;
use crate::cluster::failover::eligibility::{Candidate, Election, Ineligible, eligible};
use crate::cluster::failover::last_leader::LastLeader;
use crate::cluster::failover::rank::furthest;
use crate::cluster::failover::readiness::reported_obstacle;
use crate::cluster::failover::timelines::Timelines;
use crate::cluster::slots::watch::stranded_clients;
use crate::cluster::sort_order::promotion_warning;
use crate::cluster::standby_cluster::handover::LACKS_HANDOVER;
use crate::cluster::state::{FailoverRequest, MemberVerdict};
use crate::postgres::wal::lsn::Lsn;

/// Whether one member could be promoted now.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Promotion {
    pub member: String,
    /// Whether the member holds the lease. It then has no checks.
    pub is_primary: bool,
    /// True if the member is the primary, or if all its checks pass.
    pub promotable: bool,
    pub timeline: Option<u32>,
    /// The WAL position, such as `0/70001B0`.
    pub position: Option<String>,
    /// Bytes of the primary's known WAL that the member lacks.
    pub lag_bytes: Option<u64>,
    /// The result of an election if the primary failed now.
    pub automatic: Option<Check>,
    /// The result of a switchover request. `None` if there is no primary to switch over from.
    pub switchover: Option<Check>,
    /// The result of a failover request.
    pub failover: Option<Check>,
}

/// The result of one way to promote a member.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Check {
    pub possible: bool,
    /// What prevents the promotion, or a remark if it is possible.
    pub reason: Option<String>,
}

impl Check {
    fn of(result: Result<Option<String>, String>) -> Check {
        Check { possible: result.is_ok(), reason: result.unwrap_or_else(Some) }
    }
}

/// The body of `GET /why/switchover`: the result of validating a switchover request.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct DryRun {
    /// Whether `POST /switchover` would accept the request.
    pub accepted: bool,
    /// The reason for the refusal.
    pub refusal: Option<String>,
    pub primary: Option<String>,
    /// The named candidate, or else the member that ranks first now.
    pub candidate: Option<String>,
    /// The scheduled time, if the request has one and is accepted.
    pub scheduled_at: Option<String>,
    /// Conditions that do not prevent the request.
    pub warnings: Vec<String>,
    /// The verdict on the named candidate, or on every replica if none is named.
    pub members: Vec<Promotion>,
}

/// The election that would follow if the primary, if there is one, failed now.
pub(super) struct Contest<'a> {
    snapshot: &'a Snapshot<'a>,
    last: LastLeader,
    /// An LSN that the last primary has reached, although no daemon may remember it.
    lower_bound: Lsn,
    timelines: Timelines,
    pub(super) candidates: Vec<Candidate<'a>>,
}

impl<'a> Contest<'a> {
    pub(super) fn new(snapshot: &'a Snapshot<'a>) -> Contest<'a> {
        let cluster = &snapshot.view.cluster;
        let holder = cluster.lease.as_ref().map(|lease| lease.holder);
        let remembered = snapshot.view.facts.values().map(|heard| heard.facts.derived.last_leader);
        let current = holder.and_then(|id| snapshot.heard(id));
        let current = current.map(|heard| heard.facts.as_leader(cluster.epoch));
        let last = remembered
            .chain(current)
            .max_by_key(|last| (last.on > 0, last.epoch, last.on, last.at));
        let last = last.unwrap_or_default().binding(cluster);
        let fresh = |id: RaftId| {
            let heard = snapshot.heard(id).filter(|_| snapshot.is_responsive(id));
            heard.filter(|_| Some(id) != holder).map(|heard| &*heard.facts)
        };
        let members = cluster.members.iter();
        let mut candidates: Vec<Candidate> =
            members.map(|(id, member)| Candidate { id: *id, member, fresh: fresh(*id) }).collect();
        candidates.sort_by(|a, b| a.member.name.cmp(&b.member.name));
        let sources = Sources {
            cluster,
            dynamic: snapshot.dynamic,
            last,
            reports: snapshot.view.facts.values().map(|heard| &*heard.facts).collect(),
            fresh: candidates.iter().filter_map(|candidate| candidate.fresh).collect(),
        };
        let lower_bound = sources.lower_bound();
        Contest { snapshot, last, lower_bound, timelines: last.timelines(cluster), candidates }
    }

    /// Returns the election for `candidate` under a failover request that names `wanted`.
    fn election<'b>(&'b self, candidate: &Candidate, wanted: Option<&'b str>) -> Election<'b> {
        let cluster = &self.snapshot.view.cluster;
        let led_on = (self.last.epoch == cluster.epoch && self.last.on > 0).then_some(self.last.on);
        // The reports of two members are from different times. A streaming replica reports the
        // primary's position together with its own, so that later writes do not count as lag.
        let streams = |sql: &&SqlFacts| {
            let is_current = sql.streams_on(self.last.on) && !sql.reception_stalled;
            cluster.lease.is_some() && is_current && sql.latest_end_lsn > Lsn(0)
        };
        let sql = candidate.fresh.and_then(valid_sql_facts).filter(streams);
        let known = self.last.optime(cluster, &self.timelines).max(self.lower_bound);
        Election {
            cluster,
            dynamic: self.snapshot.dynamic,
            timelines: &self.timelines,
            optime: sql.map_or(known, |sql| sql.latest_end_lsn),
            timeline: self.last.on.max(cluster.status.timeline),
            led_on,
            wanted,
            forced: wanted.is_some(),
            is_scheduled: false,
            leader_runs: false,
        }
    }

    /// Checks whether the candidate could be chosen automatically.
    pub(super) fn verdict(&self, candidate: &Candidate) -> Result<(), Ineligible> {
        match eligible(&self.election(candidate, None), &self.candidates, candidate) {
            // With quorum commit, an election waits for the final positions. Any member of the set
            // may turn out to be the one that is furthest ahead.
            Err(Ineligible::BehindAnother { .. }) if self.snapshot.view.cluster.lease.is_some() => {
                Ok(())
            }
            Ok((timeline, position)) => self.refusal_in_takeover(candidate).map_or(Ok(()), |it| {
                let lag_bytes = it.lag_bytes().unwrap_or(0);
                Err(Ineligible::Lags { timeline, position, lag_bytes })
            }),
            Err(why) => Err(why),
        }
    }

    /// Returns the arbiter's verdict if the candidate lacks WAL of the site from which this cluster
    /// has taken over.
    fn refusal_in_takeover(&self, candidate: &Candidate) -> Option<&'a MemberVerdict> {
        let cluster = &self.snapshot.view.cluster;
        let takes_over = self.timelines.newest().unwrap_or(0) < cluster.binds_from;
        let last = cluster.decisions.last().filter(|it| it.winner.is_none())?;
        let verdict = last.candidates().find(|it| it.member == candidate.member.name)?;
        let lags = verdict.outcome == "refused" && verdict.lag_bytes().is_some();
        (takes_over && lags || verdict.lacks_handover()).then_some(verdict)
    }

    /// Returns why a cutover or a handover between sites excludes a reachable candidate.
    /// [`Ineligible`] has no variants for these.
    pub(super) fn obstacle(&self, candidate: &Candidate) -> Option<&'static str> {
        let (cluster, refusal) = (&self.snapshot.view.cluster, self.refusal_in_takeover(candidate));
        let lacks_handover = refusal.is_some_and(|it| it.lacks_handover());
        cluster
            .cutover_obstacle(&candidate.member.name, candidate.fresh?)
            .or(lacks_handover.then_some(LACKS_HANDOVER))
    }

    /// Returns the member that would be chosen automatically.
    pub(super) fn first_choice(&'a self) -> Option<&'a str> {
        let among = self.candidates.iter().filter(|it| self.verdict(it).is_ok());
        let election = Election { optime: Lsn(0), ..self.election(self.candidates.first()?, None) };
        furthest(&election, &self.candidates, among)
    }

    /// Returns the most advanced member that a failover request could promote.
    pub(super) fn best_on_request(&self) -> Option<&'a str> {
        let named = self.candidates.iter().rev().filter_map(|candidate| {
            let name = candidate.member.name.as_str();
            let election = self.election(candidate, Some(name));
            let has_history = !must_be_named(candidate.fresh?, election.cluster);
            let sorts_alike = !election.cluster.sorts_differently(candidate.fresh?);
            let position = eligible(&election, &self.candidates, candidate).ok()?;
            Some(((has_history, position, sorts_alike), name))
        });
        named.max_by_key(|(position, _)| *position).map(|(_, name)| name)
    }

    /// Returns the bytes of the last primary's known WAL that the candidate lacks.
    pub(super) fn lag(&self, candidate: &Candidate) -> Option<u64> {
        let facts = candidate.fresh.filter(|it| !must_be_named(it, &self.snapshot.view.cluster))?;
        let sql = valid_sql_facts(facts)?;
        // If the primary reported no position, the loss after the switch point is unknown.
        let is_unreported = self.last.on == 0 && self.snapshot.view.cluster.status.optime == Lsn(0);
        let start = self.timelines.newest().and_then(|it| self.timelines.began(it));
        let unknown = start.filter(|_| is_unreported).map_or(Lsn(0), |it| it.at);
        let optime = Some(self.election(candidate, None).optime).filter(|at| *at > unknown)?;
        let (_, shared) = self.timelines.shared_position(sql.timeline, sql.position())?;
        Some(optime.since(shared))
    }
}

/// Describes an obstacle as a phrase that follows the member's name. It contains no output of
/// PostgreSQL or of a script.
pub(super) fn phrase(why: &Ineligible) -> String {
    match why {
        Ineligible::NotHeard => "is unreachable".into(),
        Ineligible::DiskHangs => "has a full, failed or hung disk".into(),
        Ineligible::Lags { lag_bytes, .. } => {
            format!("is {} behind, which exceeds maximum_lag_on_failover", size(*lag_bytes))
        }
        Ineligible::NotAnswering { state } | Ineligible::NoCompleteCopy { state } => {
            format!("{why} (state: {})", state.text())
        }
        _ => why.to_string(),
    }
}

/// Evaluates every member, in the order of their names.
pub(super) fn all(snapshot: &Snapshot) -> Vec<Promotion> {
    let contest = Contest::new(snapshot);
    let first = contest.first_choice();
    contest.candidates.iter().map(|candidate| evaluate(&contest, candidate, first)).collect()
}

fn evaluate(contest: &Contest, candidate: &Candidate, first: Option<&str>) -> Promotion {
    let (snapshot, name) = (contest.snapshot, candidate.member.name.as_str());
    let leader = snapshot.view.cluster.leader();
    let sql = snapshot.heard(candidate.id).and_then(|heard| valid_sql_facts(&heard.facts));
    let lag_bytes = contest.lag(candidate);
    let is_primary = snapshot.leader() == Some(name);
    let check = |result| (!is_primary).then(|| Check::of(result));
    let request = |action, body: Value| {
        let body = body.as_object().cloned().unwrap_or_default();
        validate(snapshot, action, &body, 0).map(|_| delay(snapshot, name))
    };
    let automatic = check(automatic(contest, candidate, first));
    let switchover = leader.and_then(|leader| {
        check(request(Action::Switchover, json!({"leader": leader, "candidate": name})))
    });
    let lost = lag_bytes.filter(|bytes| *bytes > 0 && leader.is_none());
    let lost = lost.map(|bytes| format!("at least {} of WAL would be lost", size(bytes)));
    let failover =
        check(request(Action::Failover, json!({"candidate": name})).map(|it| it.or(lost)));
    let promotable =
        [&automatic, &switchover, &failover].into_iter().flatten().all(|it| it.possible);
    Promotion {
        member: name.to_owned(),
        is_primary,
        promotable,
        timeline: sql.map(|sql| sql.timeline),
        position: sql.map(|sql| sql.position().to_string()),
        lag_bytes,
        automatic,
        switchover,
        failover,
    }
}

fn automatic(
    contest: &Contest,
    candidate: &Candidate,
    first: Option<&str>,
) -> Result<Option<String>, String> {
    let name = candidate.member.name.as_str();
    if !contest.snapshot.fresh() {
        return Err("no quorum: a majority of the members is unreachable".into());
    }
    if let Some(why) = contest.obstacle(candidate) {
        return Err(format!("{name} {why}"));
    }
    contest.verdict(candidate).map_err(|why| format!("{name} {}", phrase(&why)))?;
    if contest.snapshot.view.cluster.is_paused() {
        return Err("the cluster is paused".into());
    }
    Ok(first.map(|first| format!("{first} ranks first now")))
}

/// Validates a request as the REST API does, and returns its scheduled time. Patroni's wording of a
/// refusal rarely gives the reason, so the verdicts on the candidates are appended.
fn validate(
    snapshot: &Snapshot,
    action: Action,
    body: &Map<String, Value>,
    now_epoch_s: u64,
) -> Result<Option<String>, String> {
    let refusal = match switchover::check(snapshot, action, body, now_epoch_s) {
        Ok(accepted) => return Ok(accepted.request.scheduled_at),
        Err(refusal) => refusal,
    };
    let (leader, candidate) = (text(body, "leader"), text(body, "candidate"));
    let request = FailoverRequest { leader, candidate, scheduled_at: None };
    let mut verdicts = switchover::verdicts(snapshot, &request);
    verdicts.retain(|(name, _)| request.candidate.as_deref().is_none_or(|named| named == *name));
    let withheld = |name| snapshot.cutover_obstacle(name).map(String::from);
    let reasons = verdicts.into_iter().map(|(name, it)| {
        let why = it.err()?;
        Some(format!("{name} {}", withheld(name).unwrap_or_else(|| phrase(&why))))
    });
    let reasons: Option<Vec<String>> = reasons.collect();
    Err(match reasons.filter(|reasons| refusal.code == 412 && !reasons.is_empty()) {
        Some(reasons) => format!("{} ({})", refusal.text, reasons.join("; ")),
        None => refusal.text,
    })
}

fn text(body: &Map<String, Value>, key: &str) -> Option<String> {
    body.get(key)?.as_str().filter(|text| !text.is_empty()).map(str::to_owned)
}

fn facts_of<'a>(snapshot: &'a Snapshot, name: &str) -> Option<&'a Facts> {
    Some(&snapshot.heard(snapshot.id_of(name)?)?.facts)
}

/// Describes what a running primary would wait for before it stops for the member `name`.
fn delay(snapshot: &Snapshot, name: &str) -> Option<String> {
    let primary = snapshot.heard(snapshot.view.cluster.lease.as_ref()?.holder)?;
    let obstacle = reported_obstacle(&primary.facts, facts_of(snapshot, name)?)?.describe(name);
    Some(format!("the primary would wait, and cancel the request if this persists: {obstacle}"))
}

/// Validates the body of a switchover request without executing it.
pub fn dry_run(snapshot: &Snapshot, body: &Map<String, Value>, now_epoch_s: u64) -> DryRun {
    let result = validate(snapshot, Action::Switchover, body, now_epoch_s);
    let named = text(body, "candidate");
    let first = Contest::new(snapshot).first_choice().map(str::to_owned);
    let mut members = all(snapshot);
    members.retain(|it| !it.is_primary && named.as_ref().is_none_or(|name| *name == it.member));
    let site = switchover::site::requested(body);
    members.retain(|it| switchover::site::contains(snapshot, site, &it.member));
    let can_switch = |it: &&Promotion| it.switchover.as_ref().is_some_and(|check| check.possible);
    let possible = || members.iter().filter(can_switch).map(|it| it.member.clone());
    // A switchover stays in the leader's site if it can.
    let current = snapshot.view.cluster.current_site();
    let best = possible().min_by_key(|name| {
        let stranded = facts_of(snapshot, name).map_or(0, stranded_clients);
        let is_elsewhere = !switchover::site::contains(snapshot, current, name);
        (stranded, is_elsewhere, Some(name) != first.as_ref())
    });
    let candidate = named.or(best);
    let delayed = candidate.as_deref().filter(|_| result == Ok(None));
    let mut warnings = Vec::from_iter(delayed.and_then(|name| delay(snapshot, name)));
    if let Some(facts) = candidate.as_deref().and_then(|name| facts_of(snapshot, name)) {
        warnings.extend(facts.slot_gaps.iter().map(|it| it.warning(&facts.name)));
        let collations = snapshot.view.cluster.differing_collations(facts).join(", ");
        warnings
            .extend((!collations.is_empty()).then(|| promotion_warning(&facts.name, &collations)));
    }
    if snapshot.leader_facts().is_some_and(|facts| facts.has_unlogged_rows()) {
        warnings.push(UnloggedTables::WARNING.into());
    }
    DryRun {
        accepted: result.is_ok(),
        primary: snapshot.leader().map(str::to_owned),
        warnings,
        candidate,
        scheduled_at: result.clone().ok().flatten(),
        refusal: result.err(),
        members,
    }
}
