//! Checks P5: no flow is in a working state without a running operation, and every wait can end.
use crate::check::Checks;
use crate::model::host::Host;

/// Checks that a result that caused a transition belongs to the flow's current visit.
pub fn check_result_is_current(
    checks: &mut Checks,
    host: &Host,
    flow: &str,
    (asked, now): (u64, u64),
) {
    if asked != now {
        let name = &host.name;
        let what = format!(
            "{flow} on {name} took a transition in visit {now} on a result for visit {asked}"
        );
        checks.violate("P5", what);
    }
}

/// Checks that every working state has an operation or child flow, and no finished flow remains.
pub fn stalled_flow(hosts: &[Host]) -> Option<String> {
    let mut found = None;
    for host in hosts {
        let Some(daemon) = &host.daemon else { continue };
        for (level, flow) in daemon.flows.iter().enumerate() {
            let machine = flow.frame.machine();
            let work = flow.work.as_ref().filter(|work| work.visit == machine.visit());
            let runs_child = work.is_some_and(|work| work.operation.is_none());
            let has_child = level + 1 < daemon.flows.len();
            let idle = machine.is_working() && work.is_none();
            if idle || runs_child != has_child || machine.is_ended() {
                found = Some(format!(
                    "{} on {} is in state {} without a matching operation or child flow (child: \
                     {has_child})",
                    machine.flow(),
                    host.name,
                    machine.state()
                ));
            }
        }
    }
    found
}
