//! Builds the events of the `planned_stop` flow.
use super::{Bytes, name, request};
use surus_pure::flow::planned_stop::{
    ClientDecision, Cue, Event, NodeActivity, Outcome, Purpose, Request,
};
use surus_pure::node::situation::HandOver;

pub fn stop_event(b: &mut Bytes) -> Event {
    any_variant!(b, Event:
        SituationChanged(cue(b)),
        CheckpointEnded(any_variant!(b, Outcome: Written, Failed, Stalled)),
    )
}

fn cue(b: &mut Bytes) -> Cue {
    Cue {
        request: stop_request(b),
        node: any_variant!(b, NodeActivity: Serving, Retrying, Stopping, Other),
        is_in_service: b.flag(),
    }
}

pub fn stop_request(b: &mut Bytes) -> Request {
    Request {
        purpose: b
            .some(|b| any_variant!(b, Purpose: SiteHandover, Switchover, DaemonStop, Restart)),
        hand_over: b.some(|b| HandOver { request: request(b), candidate: b.some(name) }),
        clients: b.some(|b| any_variant!(b, ClientDecision: Wait, Cancel, Proceed)),
    }
}
