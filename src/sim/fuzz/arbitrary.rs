//! Builds flow inputs from fuzzer bytes. Only a few names and numbers are used, so that related
//! values often match.
//!
//! A new field or variant of an input must not compile until it is generated. Each struct is
//! therefore built by a literal without `..`, and each enum by `any_variant!`.
use super::bytes::Bytes;
use surus_pure::cluster::facts::DataDirectory;
use surus_pure::cluster::pooler::Drain;
use surus_pure::cluster::state::{FailoverRequest, Status};
use surus_pure::operation::{
    BUILT_IN_DELTA, Inspection, Method, Ran, ReinitOptions, RejoinRules, Release, Remote, Report,
    Source, StartAs, StartFault, StopMode, WipePermission,
};
use surus_pure::postgres::guc::recovery_target::RecoveryEnd;
use surus_pure::postgres::wal::lsn::Lsn;
use surus_pure::postgres::wal::timeline_history::Switch;
use surus_pure::problem::Problem;

/// Builds one of the listed variants. It fails to compile unless all variants are listed.
macro_rules! any_variant {
    ($b:ident, $enum:ident: $($variant:ident $({$($named:tt)*})? $(($($unnamed:tt)*))?),+ $(,)?) => {{
        let builders: &[fn(&mut Bytes) -> $enum] = &[$(
            |#[allow(unused_variables)] $b| $enum::$variant $({$($named)*})? $(($($unnamed)*))?
        ),+];
        let value = $b.one_of(builders)($b);
        match value {
            $($enum::$variant { .. })|+ => value,
        }
    }};
}

mod cues;
mod planned_stop;
mod situation;
mod standby;
mod start;

pub(super) use cues::cutover_event;
pub(super) use planned_stop::{stop_event, stop_request};
pub use situation::situation;
pub(super) use standby::standby_event;
pub(super) use start::{flow_input, local};

pub fn name(b: &mut Bytes) -> String {
    text(b, &["n1", "n2", "n3", ""])
}

fn text(b: &mut Bytes, all: &[&str]) -> String {
    b.one_of(all).to_owned()
}

fn identifier(b: &mut Bytes) -> String {
    text(b, &["7001", "7002", ""])
}

fn timestamp(b: &mut Bytes) -> String {
    text(b, &["2030-01-01T00:00:00+00:00", ""])
}

fn small(b: &mut Bytes) -> u32 {
    b.number() as u32
}

/// Returns a flag that is usually false, for a condition that ends most states.
fn rarely(b: &mut Bytes) -> bool {
    b.below(8) == 7
}

pub(super) fn problem(b: &mut Bytes) -> Problem {
    match b.below(8) {
        // This message is longer than a record's cause may be.
        7 => "é".repeat(501).into(),
        6 => Problem::new("disk full").with_sqlstate("53100"),
        _ => text(b, &["disk full", "", "gone"]).into(),
    }
}

pub fn lsn(b: &mut Bytes) -> Lsn {
    Lsn(b.number())
}

pub fn source(b: &mut Bytes) -> Source {
    let port = 5432 + u16::from(rarely(b));
    if b.below(4) == 3 {
        return Source::remote("there", port, b.some(name));
    }
    Source { member: name(b), host: text(b, &["127.0.0.1", "::1"]), port, slot: b.some(name) }
}

fn method_name(b: &mut Bytes) -> String {
    text(b, &["basebackup", "barman", "wal_e", BUILT_IN_DELTA, "delta", "initdb"])
}

pub fn method(b: &mut Bytes) -> Method {
    Method { name: method_name(b), keep_data: b.flag(), no_leader: b.flag() }
}

pub fn methods(b: &mut Bytes) -> Vec<Method> {
    b.few(3, method)
}

pub fn remote(b: &mut Bytes) -> Remote {
    Remote { source: b.some(source), methods: methods(b) }
}

pub fn permission(b: &mut Bytes) -> WipePermission {
    any_variant!(b, WipePermission:
        OwnLeftovers,
        Operator { what: "reinit".to_owned() },
        NewerCopyElsewhere { leader: name(b), epoch: b.number() },
    )
}

pub fn reinit(b: &mut Bytes) -> ReinitOptions {
    ReinitOptions {
        from_leader: b.flag(),
        method: b.some(method_name),
        source: b.some(name),
        keep_data: b.some(Bytes::flag),
    }
}

pub fn rules(b: &mut Bytes) -> RejoinRules {
    RejoinRules {
        use_pg_rewind: b.flag(),
        remove_on_rewind_failure: b.flag(),
        remove_on_diverged_timelines: b.flag(),
        methods: methods(b),
        system_identifier: identifier(b),
        leader_epoch: b.number(),
    }
}

pub fn mode(b: &mut Bytes) -> StopMode {
    any_variant!(b, StopMode: Fast, Immediate)
}

pub fn release(b: &mut Bytes) -> Release {
    Release { epoch: b.number(), reason: "told to".to_owned(), hand_over_to: b.some(name) }
}

pub fn status(b: &mut Bytes) -> Status {
    Status { optime: lsn(b), timeline: small(b) }
}

fn drain(b: &mut Bytes) -> Drain {
    Drain { timeout_ms: b.number(), required: b.flag() }
}

pub fn start_as(b: &mut Bytes) -> StartAs {
    any_variant!(b, StartAs:
        Primary { epoch: b.number() },
        Standby { source: b.some(source) },
        Restored { epoch: b.number(), method: method_name(b) },
    )
}

fn data(b: &mut Bytes) -> DataDirectory {
    any_variant!(b, DataDirectory:
        Present {
            system_identifier: identifier(b),
            timeline: small(b),
            lsn: lsn(b),
            was_primary: b.flag(),
            clean: b.flag(),
        },
        Unknown,
        Empty,
        Incomplete,
        Broken { problem: problem(b).into() },
    )
}

pub fn inspection(b: &mut Bytes) -> Inspection {
    Inspection {
        data: data(b),
        postmaster_alive: b.flag(),
        running_as_primary: b.flag(),
        unmanaged: b.flag(),
        numbered: b.flag(),
        replayed: lsn(b),
    }
}

/// Returns an arbitrary report, including reports that the current operation never produces.
pub fn report(b: &mut Bytes) -> Report {
    any_variant!(b, Report:
        Inspected(inspection(b)),
        Done,
        At { timeline: small(b), lsn: lsn(b) },
        Promoted { timeline: small(b), way: b.few(2, |b| Switch { timeline: small(b), at: lsn(b) }) },
        HasLed,
        Identified { system_identifier: identifier(b) },
        Diverged { yes: b.flag(), because: problem(b).into() },
        Resumable,
        Examined(any_variant!(b, StartFault: Elsewhere, Unclear, Copy)),
        Ran(Ran { program: method_name(b), code: b.number() as i32, tail: b.few(2, name) }),
        Recovered(recovery_end(b)),
        Ended {
            flow: text(b, surus_pure::flow::any::IDS),
            state: text(b, &["demoted", "streaming", "diverged", "declined", "left_alone", ""]),
        },
        Received { by: name(b) },
        Applied,
        Rejected(problem(b)),
        LimitsTooLow,
        TargetMoved,
        StartOverdue { waited_ms: b.number(), problem: problem(b) },
    )
}

pub fn recovery_end(b: &mut Bytes) -> RecoveryEnd {
    RecoveryEnd {
        timeline: small(b),
        lsn: lsn(b),
        time: b.some(timestamp),
        asked: text(b, &["", "recovery_target_lsn = 0/3", "recovery_target = x"]),
        reached: text(b, &["", "after LSN 0/3", "no recovery target"]),
    }
}

pub fn request(b: &mut Bytes) -> FailoverRequest {
    FailoverRequest {
        leader: b.some(name),
        candidate: b.some(name),
        scheduled_at: b.some(timestamp),
    }
}
