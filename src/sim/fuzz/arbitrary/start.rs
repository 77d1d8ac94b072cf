//! Builds the arguments with which the daemon starts a child flow.
use serde_json::{Value, json};

use super::{
    Bytes, drain, method_name, methods, mode, name, permission, reinit, release, remote, rules,
    small, source, start_as,
};
use surus_pure::flow::any::{Creation, Local};
use surus_pure::flow::bootstrap::Limits;
use surus_pure::operation::FlowInput;

pub fn flow_input(b: &mut Bytes) -> FlowInput {
    any_variant!(b, FlowInput:
        ClusterInit {
            epoch: b.number(),
            has_data: b.flag(),
            runs: b.flag(),
            remote: b.some(remote),
            earlier_attempts: small(b),
        },
        Bootstrap { epoch: b.number() },
        ReplicaBuild {
            permission: permission(b),
            methods: methods(b),
            reinit: reinit(b),
            creates: b.flag(),
            earlier_attempts: small(b),
        },
        Rejoin { source: source(b), rules: rules(b) },
        Promote {
            epoch: b.number(),
            pre_promote: b.flag(),
            start_needed: b.flag(),
            set_aside: small(b),
        },
        Demote { mode: mode(b), release: b.some(release) },
        Switchover { epoch: b.number(), candidate: b.some(name) },
        Restart { start_as: start_as(b), crashed: b.flag(), waited_ms: b.number() },
        StandbyLeader { epoch: b.number(), remote: remote(b) },
        StepDown { epoch: b.number() },
        Yield { release: release(b) },
    )
}

pub fn local(b: &mut Bytes) -> Local {
    Local {
        node: name(b),
        postgres_runs: b.flag(),
        creation: Creation {
            dcs: b.some(|b| json!({ "ttl": b.number(), "pause": b.flag() })).unwrap_or(Value::Null),
            methods: b.few(3, method_name),
            has_script: b.flag(),
            limits: Limits {
                method_ms: b.some(Bytes::number),
                recovery_ms: b.some(Bytes::number),
                script_ms: b.some(Bytes::number),
            },
        },
        primary_start_timeout_ms: b.number(),
        restart_timeout_ms: b.some(Bytes::number),
        fast_stop_ms: b.number(),
        drain: b.some(drain),
    }
}
