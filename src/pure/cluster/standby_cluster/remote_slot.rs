//! Decides whether a standby leader creates and uses its slot on the chosen host of the remote.
//!
//! Surus drops no remote slot. It therefore creates none on a standby that may be the source only
//! briefly, where the slot would retain WAL and hold back VACUUM forever.
use super::remote::SLOT_BUSY_POLLS;
use super::slot_holder::SlotHolder;
use crate::cluster::Millis;
use crate::cluster::facts::RemoteFacts;
use crate::config::Dynamic;

/// Whether the standby leader can stream through `standby_cluster.primary_slot_name`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SlotVerdict {
    #[default]
    Usable,
    /// Another server is using the slot.
    Taken,
    /// The chosen host is a standby that lacks the slot.
    Missing,
}

/// The request that is due for the slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SlotCheck {
    /// None, because the local server streams through the slot.
    Skip,
    Inspect,
    CreateIfMissing,
}

/// The result of a [`SlotCheck`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SlotState {
    /// The slot exists, and no other server is using it.
    Available,
    /// The text identifies the connection that holds the slot.
    Held(String),
    Missing,
}

/// What a standby leader knows about its slot on the chosen host.
#[derive(Debug, Default)]
pub struct RemoteSlot {
    /// The chosen host and the slot's name.
    place: Option<(String, String)>,
    /// The time at which `place` last changed.
    since: Millis,
    holder: SlotHolder,
    busy_looks: u8,
    verdict: SlotVerdict,
}

impl RemoteSlot {
    /// Returns the request for the slot `name` on the host that a poll has chosen. `streams` is
    /// true if the local server is streaming, possibly still from another host.
    pub fn plan(
        &mut self,
        now: Millis,
        name: &str,
        chosen: &RemoteFacts,
        dynamic: &Dynamic,
        streams: bool,
    ) -> SlotCheck {
        let place = chosen.answered_by.clone().map(|host| (host, name.to_owned()));
        if place != self.place {
            (self.place, self.since, self.busy_looks) = (place, now, 0);
        } else if streams && self.verdict == SlotVerdict::Usable {
            return SlotCheck::Skip;
        }
        let is_only_host = dynamic.standby_cluster.as_ref().is_some_and(|it| it.hosts().len() == 1);
        let is_lasting = now >= self.since.saturating_add(dynamic.member_slots_ttl_ms);
        if chosen.accepts_writes == Some(true) || is_only_host || is_lasting {
            SlotCheck::CreateIfMissing
        } else {
            SlotCheck::Inspect
        }
    }

    /// Records the result of the planned request.
    pub fn record(&mut self, now: Millis, state: SlotState) {
        let is_missing = state == SlotState::Missing;
        let holder = match state {
            SlotState::Held(holder) => Some(holder),
            SlotState::Available | SlotState::Missing => None,
        };
        self.busy_looks = self.holder.observe(now, self.busy_looks, holder);
        self.verdict = if is_missing {
            SlotVerdict::Missing
        } else if self.busy_looks >= SLOT_BUSY_POLLS {
            SlotVerdict::Taken
        } else {
            SlotVerdict::Usable
        };
    }

    pub fn verdict(&self) -> SlotVerdict {
        self.verdict
    }

    /// Adds the state of the slot, and the problem with it, to the result of a poll.
    pub fn describe(&self, facts: &mut RemoteFacts) {
        let Some((host, name)) = &self.place else { return };
        facts.slot_busy_looks = self.busy_looks;
        match self.verdict {
            SlotVerdict::Usable => {}
            SlotVerdict::Taken => facts.problems.push(format!(
                "slot `{name}` on the remote {} is in use by another server, possibly a former \
                 standby leader whose daemon is not running; streaming without the slot until it \
                 is free",
                facts.address
            )),
            SlotVerdict::Missing => facts.problems.push(format!(
                "slot `{name}` does not exist on {host}, which is a standby; streaming without a \
                 slot, so that host may remove WAL that this cluster needs; the slot is created \
                 once that host has been the source for member_slots_ttl"
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Plans the request in a cluster that lists `hosts`. Only the host `p` accepts writes.
    fn plan(slot: &mut RemoteSlot, now: Millis, hosts: &str, chosen: &str) -> SlotCheck {
        let config = json!({"member_slots_ttl": 60, "standby_cluster": {"host": hosts}});
        let facts = RemoteFacts {
            answered_by: Some(chosen.into()),
            accepts_writes: Some(chosen == "p"),
            ..RemoteFacts::default()
        };
        slot.plan(now, "site", &facts, &Dynamic::from_value(Some(&config)), true)
    }

    #[test]
    fn slot_is_created_on_a_standby_only_if_it_is_a_lasting_source() {
        use SlotCheck::{CreateIfMissing, Inspect};
        assert_eq!(plan(&mut RemoteSlot::default(), 0, "s", "s"), CreateIfMissing);
        let mut slot = RemoteSlot::default();
        let polls = [(0, "s"), (59_999, "s"), (60_000, "p"), (61_000, "s"), (121_000, "s")];
        let checks = polls.map(|(now, chosen)| {
            let check = plan(&mut slot, now, "p,s", chosen);
            slot.record(now, SlotState::Missing);
            check
        });
        assert_eq!(checks, [Inspect, Inspect, CreateIfMissing, Inspect, CreateIfMissing]);
    }

    #[test]
    fn existing_slot_on_a_standby_is_used_and_a_missing_one_is_reported() {
        let mut slot = RemoteSlot::default();
        let mut poll = |chosen: &str, state: SlotState| {
            let (check, mut facts) = (plan(&mut slot, 0, "p,s,t", chosen), RemoteFacts::default());
            slot.record(0, state);
            slot.describe(&mut facts);
            (check, slot.verdict(), facts.problems.len())
        };
        assert_eq!(poll("s", SlotState::Available), (SlotCheck::Inspect, SlotVerdict::Usable, 0));
        assert_eq!(poll("s", SlotState::Available), (SlotCheck::Skip, SlotVerdict::Usable, 0));
        assert_eq!(poll("t", SlotState::Missing), (SlotCheck::Inspect, SlotVerdict::Missing, 1));
        assert_eq!(poll("t", SlotState::Available), (SlotCheck::Inspect, SlotVerdict::Usable, 0));
    }
}
