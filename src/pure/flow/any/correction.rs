//! Applies a changed configuration file to a running attempt to create the cluster.
//!
//! Operations read the file when they start. These rules cover what a flow has read earlier, and
//! the steps that a mistake keeps from ending. A finished copy or restore is kept unless the file
//! now asks for other data (P9).
use serde_json::Value;

use crate::config::{self, CustomMethod, Dynamic, Postgresql, StandbyCluster};
use crate::flow::bootstrap::{self, Bootstrap, INITDB};
use crate::flow::replica_build::{self, BASEBACKUP, ReplicaBuild};
use crate::machine::Machine;
use crate::machine::any::AnyMachine;
use crate::operation::BUILT_IN_DELTA;

/// The sections of a node's file from which the cluster is created.
#[derive(Clone, Copy)]
pub struct Sections<'a> {
    pub bootstrap: &'a config::Bootstrap,
    pub postgresql: Option<&'a Postgresql>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Correction {
    /// PostgreSQL is stopped, and the current step fails.
    Interrupt,
    /// The whole flow fails, so that it does not continue with its next method.
    Abandon,
}

/// Returns how a flow that creates the cluster must react to the file `new`. `old` is the previous
/// file if there has been a reload since the last call.
pub fn correction(
    machine: &dyn AnyMachine,
    old: Option<Sections<'_>>,
    new: Sections<'_>,
) -> Option<Correction> {
    if let Some(machine) = machine.as_any().downcast_ref::<Machine<Bootstrap>>() {
        let found = of_bootstrap(
            machine.state(),
            machine.knowledge().method_name(),
            old.unwrap_or(new).bootstrap,
            new.bootstrap,
        );
        return found.filter(|_| !machine.is_ended());
    }
    let machine = machine.as_any().downcast_ref::<Machine<ReplicaBuild>>()?;
    let build = Some(machine.knowledge()).filter(|it| it.creates && !machine.is_ended())?;
    of_first_copy(machine.state(), &build.methods.get(build.method)?.name, old, new)
}

fn remote(dcs: &Value) -> Option<StandbyCluster> {
    Dynamic::from_value(Some(dcs)).standby_cluster
}

fn of_bootstrap(
    state: bootstrap::State,
    method: &str,
    old: &config::Bootstrap,
    new: &config::Bootstrap,
) -> Option<Correction> {
    use bootstrap::State::{Creating, Launching, Recovering, RunningScript};
    let command = |section: &config::Bootstrap| {
        section.custom(method).map(|it| CustomMethod { recovery_conf: None, ..it.clone() })
    };
    let wants_other_data = remote(&new.dcs).is_some()
        || !new.methods.iter().any(|it| it.name() == method)
        || method == INITDB && (old.initdb != new.initdb || old.pg_hba != new.pg_hba)
        || state == Creating && command(old) != command(new);
    let is_outdated = match state {
        _ if wants_other_data => return Some(Correction::Abandon),
        Launching | Recovering => old.custom(method) != new.custom(method),
        RunningScript => old.post_bootstrap != new.post_bootstrap,
        _ => false,
    };
    is_outdated.then_some(Correction::Interrupt)
}

fn of_first_copy(
    state: replica_build::State,
    method: &str,
    old: Option<Sections<'_>>,
    new: Sections<'_>,
) -> Option<Correction> {
    use replica_build::State::{BackingOff, CatchingUp, Copying, Leaderless, Starting, Waiting};
    let Some(after) = remote(&new.bootstrap.dcs) else { return Some(Correction::Abandon) };
    let old = old?;
    let (before, hosts) = (remote(&old.bootstrap.dcs)?, after.hosts());
    let is_built_in = [BASEBACKUP, BUILT_IN_DELTA].contains(&method);
    let is_other_source = !hosts.is_empty() && !before.hosts().iter().any(|it| hosts.contains(it));
    let definition = |file: Sections<'_>, remote: &StandbyCluster| {
        file.postgresql?.methods(Some(remote)).into_iter().find(|it| it.name == method)
    };
    let is_outdated = match state {
        Waiting | Leaderless | BackingOff => false,
        _ if is_built_in && is_other_source => return Some(Correction::Abandon),
        Copying => !is_built_in && definition(old, &before) != definition(new, &after),
        Starting | CatchingUp => {
            before != after
                || old.postgresql != new.postgresql
                || old.bootstrap.dcs["postgresql"] != new.bootstrap.dcs["postgresql"]
        }
        _ => false,
    };
    is_outdated.then_some(Correction::Interrupt)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::Correction::{Abandon, Interrupt};
    use super::*;
    use crate::config::CreateMethod;

    #[test]
    fn running_restore_is_abandoned_only_for_other_data() {
        use bootstrap::State::{Creating, Recovering};
        let section = |name: &str, command: &str, conf: Value, dcs: Value| {
            let (name, command) = (name.into(), command.into());
            let recovery_conf = conf.as_object().cloned();
            let method = CustomMethod { name, command, recovery_conf, ..CustomMethod::default() };
            config::Bootstrap {
                dcs,
                methods: vec![CreateMethod::Custom(method)],
                ..Default::default()
            }
        };
        let (none, standby) = (|| json!({}), json!({"standby_cluster": {"host": "a"}}));
        let old = section("pitr", "a", none(), none());
        for (new, expected) in [
            (section("pitr", "a", none(), json!({"ttl": 20})), [None, None]),
            (
                section("pitr", "a", json!({"restore_command": "b"}), none()),
                [None, Some(Interrupt)],
            ),
            (section("pitr", "b", none(), none()), [Some(Abandon), Some(Interrupt)]),
            (section("other", "a", none(), none()), [Some(Abandon); 2]),
            (section("pitr", "a", none(), standby), [Some(Abandon); 2]),
        ] {
            let found = [Creating, Recovering].map(|state| of_bootstrap(state, "pitr", &old, &new));
            assert_eq!(found, expected, "{new:?}");
        }
    }

    #[test]
    fn first_copy_is_abandoned_only_for_another_source() {
        use replica_build::State::{CatchingUp, Copying, WaitingToStart};
        for (method, remote, expected) in [
            (BASEBACKUP, json!({"host": "a"}), [None, None, None]),
            (BASEBACKUP, json!({"host": "b,a"}), [None, None, Some(Interrupt)]),
            ("restore", json!({"host": "b"}), [None, None, Some(Interrupt)]),
            (BASEBACKUP, json!({"host": "b"}), [Some(Abandon); 3]),
            ("restore", Value::Null, [Some(Abandon); 3]),
        ] {
            let files = [&json!({"host": "a"}), &remote].map(|it| config::Bootstrap {
                dcs: json!({"standby_cluster": it}),
                ..Default::default()
            });
            let [old, new] =
                files.each_ref().map(|bootstrap| Sections { bootstrap, postgresql: None });
            let found = [Copying, WaitingToStart, CatchingUp]
                .map(|state| of_first_copy(state, method, Some(old), new));
            assert_eq!(found, expected, "{method}, {remote}");
        }
    }
}
