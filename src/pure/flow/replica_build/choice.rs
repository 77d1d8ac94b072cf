//! Chooses the sources and the methods of a replica build.
use serde::de::{Deserialize, Deserializer, Error};

use super::{BASEBACKUP, Event, ReplicaBuild};
use crate::config::DELTA;
use crate::machine::Input;
use crate::operation::{BUILT_IN_DELTA, Method, Offer, OfferKind, ReinitOptions, Source};

/// Reads the methods of a journal record. A record without any is damaged, and cannot be resumed.
pub(super) fn nonempty<'de, D: Deserializer<'de>>(record: D) -> Result<Vec<Method>, D::Error> {
    let methods = Some(Vec::deserialize(record)?).filter(|methods| !methods.is_empty());
    methods.ok_or_else(|| Error::invalid_length(0, &"at least one replica method"))
}

impl ReplicaBuild {
    /// Returns the index of the next method that can run in this round.
    pub(super) fn next_method(&self) -> Option<usize> {
        usable(&self.methods, self.method + 1, &self.sources, self.leaderless)
    }

    /// Returns the methods for a new round, given the currently `configured` ones. Methods that the
    /// operator requested explicitly are kept unchanged.
    pub(super) fn effective_methods(&self, configured: &[Method]) -> Vec<Method> {
        let is_requested = self.reinit.method.is_some() || self.reinit.keep_data.is_some();
        if configured.is_empty() || is_requested {
            return self.methods.clone();
        }
        chosen(configured.to_vec(), &self.reinit)
    }

    /// Returns the acceptable sources among `offers`. A source that failed is ordered after those
    /// that did not fail or failed earlier. Otherwise a method that is tried once per round would
    /// never reach the third source.
    pub(super) fn acceptable(&self, offers: &[Offer], leaderless: bool) -> Vec<Source> {
        let wanted = |offer: &&Offer| match (&self.reinit.source, self.reinit.from_leader) {
            (Some(name), _) => offer.source.member == *name,
            (None, true) => offer.kind == OfferKind::Leader,
            (None, false) => leaderless || offer.kind != OfferKind::Member,
        };
        let mut sources: Vec<Source> =
            offers.iter().filter(wanted).map(|o| o.source.clone()).collect();
        sources.sort_by_key(|source| self.last_failure(&source.member));
        sources
    }

    /// Returns the last round (from 1) in which copying from `member` failed, or 0 if none did.
    fn last_failure(&self, member: &str) -> u32 {
        let last = self.failures.iter().rev().find(|failure| failure.source == member);
        last.map_or(0, |failure| failure.attempt + 1)
    }

    /// Returns true if a built-in method copies from a member that the cluster has replaced:
    /// another member has taken the lease, and the source does not report a running standby.
    ///
    /// Silence alone is not sufficient, because PostgreSQL keeps sending while its daemon restarts.
    /// A custom method is never interrupted, because it may not use the source at all.
    pub(super) fn source_is_lost(&self, input: &Input<Self>) -> bool {
        let Input::Event(Event::TopologyChanged { leader: Some(leader), offers, epoch, .. }) =
            input
        else {
            return false;
        };
        let Some(source) = self.source().filter(|source| !source.is_remote()) else { return false };
        let is_replaced = *epoch != self.epoch && *leader != source.member;
        let is_offered = offers.iter().any(|offer| offer.source.member == source.member);
        is_built_in(self.method()) && is_replaced && !is_offered
    }

    pub(super) fn choose(&mut self, input: &Input<Self>, leaderless: bool) {
        let Input::Event(Event::TopologyChanged { offers, epoch, methods, .. }) = input else {
            return;
        };
        (self.epoch, self.methods) = (*epoch, self.effective_methods(methods));
        self.sources = self.acceptable(offers, leaderless);
        (self.source_at, self.leaderless) = (0, leaderless);
        self.method = usable(&self.methods, 0, &self.sources, leaderless).unwrap_or(0);
    }
}

/// Returns the index of the first method at or after `from` that can run with these sources.
pub fn usable(
    methods: &[Method],
    from: usize,
    sources: &[Source],
    leaderless: bool,
) -> Option<usize> {
    let can_run = |method: &Method| match (leaderless, is_built_in(method)) {
        (false, _) => true,
        (true, true) => !sources.is_empty(),
        (true, false) => method.no_leader,
    };
    (from..methods.len()).find(|at| can_run(&methods[*at]))
}

/// Returns all configured methods, unless the operator requested a specific one.
pub fn chosen(methods: Vec<Method>, reinit: &ReinitOptions) -> Vec<Method> {
    let built_in = |name: &str| Method { name: name.into(), keep_data: false, no_leader: false };
    let mut methods = if methods.is_empty() { vec![built_in(BASEBACKUP)] } else { methods };
    if let Some(name) = &reinit.method {
        methods.retain(|method| configured_name(method) == name);
    } else if reinit.from_leader {
        methods.clear();
    }
    if let Some(keep_data) = reinit.keep_data {
        // pg_basebackup needs an empty directory, and `can_resume` decides for a delta copy.
        methods.retain(|method| !keep_data || method.name != BASEBACKUP);
        methods.iter_mut().for_each(|method| method.keep_data = keep_data && !is_built_in(method));
    }
    let wants_delta = reinit.keep_data == Some(true) || reinit.method.as_deref() == Some(DELTA);
    let fallback = if wants_delta { BUILT_IN_DELTA } else { BASEBACKUP };
    if methods.is_empty() { vec![built_in(fallback)] } else { methods }
}

/// Returns true for a built-in method, which always copies from its source.
pub fn is_built_in(method: &Method) -> bool {
    [BASEBACKUP, BUILT_IN_DELTA].contains(&method.name.as_str())
}

/// Returns the name by which the operator knows the method.
pub fn configured_name(method: &Method) -> &str {
    if method.name == BUILT_IN_DELTA { DELTA } else { &method.name }
}
