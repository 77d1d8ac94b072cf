//! Builds the events of the flows `cutover` and `rollout`, which follow a record in the Raft log.
use super::{
    Bytes, drain, identifier, lsn, method_name, methods, name, problem, rarely, request, small,
    source, timestamp,
};
use surus_pure::cluster::cutover::purpose::{BeforeDrop, Purpose};
use surus_pure::cluster::cutover::{Job, Restore, Target, TargetKind, Upgrade};
use surus_pure::cluster::rollout::{
    self, Change, Next, Options, Stage, Status, Step, Turn, Wait, Way,
};
use surus_pure::flow::cutover::Event;
use surus_pure::node::cutover_part::Cue;
use surus_pure::operation::{Assignment, Part};

pub fn cutover_event(b: &mut Bytes) -> Event {
    any_variant!(b, Event:
        SituationChanged(cutover_cue(b)), PostgresDied, DelayCutShort { is_urgent: b.flag() },
        ServiceLasted,
    )
}

fn cutover_cue(b: &mut Bytes) -> Cue {
    Cue {
        applied: b.number(),
        name: name(b),
        stop: rarely(b),
        epoch: b.some(Bytes::number),
        upstream: b.some(source),
        assignment: (!rarely(b)).then(|| Box::new(assignment(b))),
        lists_switch: b.flag(),
    }
}

fn assignment(b: &mut Bytes) -> Assignment {
    Assignment {
        part: any_variant!(b, Part:
            Withdraw, Restore, Offer, Release, HandOver, Seize, Convert, Install, Return, Keep, Refresh,
        ),
        version: b.number(),
        id: b.number(),
        job: any_variant!(b, Job: Restore(restore(b)), Upgrade(upgrade(b))),
        timeline: small(b),
        system_identifier: identifier(b),
        reserve: b.some(name),
        drain: b.some(drain),
        methods: methods(b),
    }
}

fn restore(b: &mut Bytes) -> Restore {
    Restore {
        target: Target {
            kind: any_variant!(b, TargetKind: Time, Lsn, Xid, Name),
            value: timestamp(b),
        },
        exclusive: b.flag(),
        timeline: small(b),
        method: b.some(method_name),
        backup: b.some(name),
        overwrite: b.flag(),
        switch: b.flag(),
        is_drill: b.flag(),
        creates_target: b.flag(),
        drain_ms: b.number(),
        purpose: b.flag().then(|| Box::new(Purpose::BeforeDrop(BeforeDrop::default()))),
    }
}

fn upgrade(b: &mut Bytes) -> Upgrade {
    Upgrade {
        from: small(b),
        to: small(b),
        system_identifier: identifier(b),
        timeline: small(b),
        reserve: b.some(name),
        jobs: b.some(small),
        timeout_ms: b.number(),
    }
}

pub(super) fn rollout_cue(b: &mut Bytes) -> rollout::Cue {
    rollout::Cue {
        epoch: b.number(),
        version: b.number(),
        drain_ms: b.number(),
        timeout_ms: b.number(),
        next: any_variant!(b, Next:
            Wait { wait: wait(b), obstacle: problem(b).into() },
            Later,
            Record(change(b)),
            Over(status(b)),
        ),
    }
}

fn wait(b: &mut Bytes) -> Wait {
    any_variant!(b, Wait: Safety, Drain, ReplicaRestart, LeaderRestart, Switchover, CatchUp)
}

fn status(b: &mut Bytes) -> Status {
    any_variant!(b, Status: Running, Cancelling, Halted { reason: problem(b).into() }, Done, Cancelled)
}

fn change(b: &mut Bytes) -> Change {
    any_variant!(b, Change:
        Start { version: b.number(), options: options(b) },
        Cancel,
        Halt { version: b.number(), reason: problem(b).into() },
        Step { epoch: b.number(), version: b.number(), step: step(b) },
    )
}

fn options(b: &mut Bytes) -> Options {
    Options {
        pending: b.flag(),
        older_than: b.some(small),
        scheduled_at: b.some(timestamp),
        in_place: b.flag(),
        switch_back: b.flag(),
        allow_waiting_commits: b.flag(),
        drain_ms: b.number(),
        timeout_ms: b.number(),
    }
}

fn step(b: &mut Bytes) -> Step {
    any_variant!(b, Step:
        Lead,
        Begin { turn: turn(b), request: b.some(request) },
        Restart,
        Started,
        Finish { position: lsn(b) },
        Skip,
        Complete,
    )
}

fn turn(b: &mut Bytes) -> Turn {
    Turn {
        member: b.number(),
        name: name(b),
        way: any_variant!(b, Way: Replica, InPlace, Lowering, Switchover, SwitchBack),
        stage: any_variant!(b, Stage: Draining, Ordered, Returning),
        postmaster: timestamp(b),
        config_version: b.number(),
    }
}
