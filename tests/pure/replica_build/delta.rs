//! Tests of when a build uses a delta copy, and when that copy keeps the existing data.
use surus_pure::operation::BUILT_IN_DELTA;

use super::*;

impl Build {
    /// Completes the check with the report that the data directory has reusable contents.
    fn finds_data(&mut self) -> State {
        let visit = self.machine.visit();
        self.handle(Input::Done { visit, report: Report::Resumable })
    }
}

fn operator() -> WipePermission {
    WipePermission::Operator { what: "reinitialize".into() }
}

fn reinitialized(methods: &[&str], reinit: ReinitOptions) -> Build {
    let methods = methods.iter().map(|name| method(name)).collect();
    let mut build = Build::with_permission(operator(), methods, reinit);
    build.situation_changed(Some("lead"), &offers());
    build
}

/// Spec: CPY-2, CPY-8.
#[test]
fn reinit_reuses_data_only_with_keep_data() {
    let keep = ReinitOptions { keep_data: Some(true), ..ReinitOptions::default() };
    let mut build = reinitialized(&["basebackup"], keep.clone());
    assert_eq!(build.finds_data(), State::Reusing);
    assert_eq!(build.operation, Some(Operation::ReuseDataDirectory { permission: operator() }));
    assert_eq!(build.copying(), (BUILT_IN_DELTA.into(), from("tagged")));
    assert_eq!(build.progress().method, "delta");
    assert_eq!(build.machine.knowledge().permission, WipePermission::OwnLeftovers);
    assert_eq!(reinitialized(&["restore"], keep).copying().0, "restore");

    let named = ReinitOptions { method: from("delta"), ..ReinitOptions::default() };
    assert_eq!(reinitialized(&["delta"], named.clone()).copying().0, "delta", "a custom method");
    let mut build = reinitialized(&["basebackup"], named);
    assert_eq!(build.finds_data(), State::Clearing);
    assert_eq!(build.copying().0, BUILT_IN_DELTA);
    build.failed("connection lost");
    assert_eq!(build.finds_data(), State::Reusing, "the old data is gone");
}

/// Spec: CPY-3, CPY-10.
#[test]
fn delta_copy_tries_each_source_and_then_next_method() {
    let mut build = started(&[BUILT_IN_DELTA, "basebackup"]);
    assert_eq!(build.failed("login refused"), State::Checking);
    assert_eq!(build.progress().source, "lead");
    build.failed("login refused");
    assert_eq!(build.copying().0, "basebackup");

    let mut build = started(&[BUILT_IN_DELTA]);
    build.copying();
    let after_failover = [offer("other", OfferKind::Leader)];
    assert_eq!(build.situation_of(2, Some("other"), &after_failover), State::Waiting);
    build.situation_of(2, Some("other"), &after_failover);
    assert_eq!(build.finds_data(), State::Reusing);
    assert_eq!(build.copying(), (BUILT_IN_DELTA.into(), from("other")));
}

/// Spec: CPY-11.
#[test]
fn useless_copy_is_not_resumed() {
    let mut build = started(&[BUILT_IN_DELTA, "basebackup"]);
    build.copying();
    build.done();
    build.done();
    build.failed("PostgreSQL did not start");
    let (visit, report) = (build.machine.visit(), Report::Examined(StartFault::Copy));
    build.handle(Input::Done { visit, report });
    assert_eq!(build.done(), State::Checking);
    assert_eq!(build.finds_data(), State::Clearing);
    build.copying();
    build.failed("connection lost");
    assert_eq!(build.finds_data(), State::Reusing, "the next copy is resumed again");
}
