//! Implements the guards, actions and activities of `statecharts/bootstrap.json`.
//!
//! Each step is a state, so a restarted daemon continues where it stopped. It does not run initdb
//! twice, lose a recovery target or skip a script.
//!
//! A restore may have taken hours, so it is given up only if a step reports
//! [`Report::Rejected`]. After any other error it is kept, and the steps are repeated.
use serde::{Deserialize, Serialize};

use crate::backoff;
use crate::chart::Implementation;
use crate::cluster::Millis;
use crate::machine::{Flow, FollowsSituation, Input};
use crate::operation::{Operation, Ran, Report, StartAs, StopMode};
use crate::postgres::guc::recovery_target::RecoveryEnd;

include!(concat!(env!("OUT_DIR"), "/bootstrap.rs"));

const SECOND_MS: Millis = 1000;
/// The delay used when no timeout is configured, because a chart's delays must be numbers.
const NO_LIMIT_MS: Millis = 365 * 24 * 3_600_000;
/// The delays between attempts to bring a restored cluster into service.
const RETRY_DELAYS: backoff::Limits = backoff::Limits::up_to_a_minute(10 * SECOND_MS);
pub const INITDB: &str = "initdb";

/// The knowledge of the bootstrap flow, persisted with every transition.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Bootstrap {
    /// The epoch of the lease under which the cluster is created.
    pub epoch: u64,
    pub has_script: bool,
    /// The names of the methods in the order in which they are tried. An empty list means initdb.
    #[serde(default)]
    pub methods: Vec<String>,
    /// The index in `methods` of the current method.
    #[serde(default)]
    pub method: usize,
    /// The configured timeouts of the steps.
    #[serde(default)]
    pub limits: Limits,
    /// The exit code and last output lines of each user-supplied command that succeeded.
    #[serde(default)]
    pub ran: Vec<Ran>,
    /// Where the restored cluster's recovery ended, or `None` if no recovery has ended.
    #[serde(default)]
    pub recovery: Option<RecoveryEnd>,
    /// The error messages of all methods so far, or empty if none failed.
    #[serde(default)]
    pub problem: String,
    /// The last error after which the restored data was kept, or empty if there was none.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub obstacle: String,
    /// The number of such errors.
    #[serde(default)]
    pub obstacles: u32,
}

/// The configured timeout of each step. `None` means no timeout.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Limits {
    pub method_ms: Option<Millis>,
    /// The timeout for the recovery of a restored cluster, in ms.
    pub recovery_ms: Option<Millis>,
    pub script_ms: Option<Millis>,
}

/// This flow has no events. Only its operations and delays advance it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Event {}

impl Bootstrap {
    pub fn method_name(&self) -> &str {
        self.methods.get(self.method).map_or(INITDB, String::as_str)
    }

    fn record_obstacle(&mut self, obstacle: String) {
        (self.obstacle, self.obstacles) = (obstacle, self.obstacles.saturating_add(1));
    }

    fn record_problem(&mut self, problem: &str) {
        let method = self.method_name();
        let several = self.methods.len() > 1;
        let message = if several { format!("method {method}: {problem}") } else { problem.into() };
        let earlier = std::mem::take(&mut self.problem);
        self.problem = if earlier.is_empty() { message } else { format!("{earlier}; {message}") };
    }

    fn timeout_message(&self, delay: Delay) -> String {
        let seconds = self.delay(delay) / SECOND_MS;
        match delay {
            Delay::CreateTimeout => {
                format!("did not end within bootstrap.method_timeout ({seconds} s)")
            }
            Delay::RecoveryTimeout => {
                format!("recovery did not end within bootstrap.recovery_timeout ({seconds} s)")
            }
            Delay::ScriptTimeout => format!(
                "post_bootstrap did not end within bootstrap.post_bootstrap_timeout ({seconds} s)"
            ),
            Delay::StartTimeout => format!("timed out after {seconds} s waiting for PostgreSQL"),
        }
    }
}

impl Implementation<Names, Input<Bootstrap>> for Bootstrap {
    fn allows(&self, guard: Guard, input: &Input<Self>) -> bool {
        let is_rejected = matches!(input, Input::Done { report: Report::Rejected(_), .. });
        let method_remains = self.method + 1 < self.methods.len();
        match guard {
            Guard::HasScript => self.has_script,
            Guard::IsRestored => self.method_name() != INITDB,
            Guard::MethodRemains => method_remains,
            Guard::WasBlocked => !self.obstacle.is_empty(),
            Guard::IsRejected => is_rejected,
            Guard::IsRejectedAndMethodRemains => is_rejected && method_remains,
            Guard::TargetHasMoved => {
                matches!(input, Input::Done { report: Report::TargetMoved, .. })
            }
            Guard::LimitsAreTooLow => {
                matches!(input, Input::Done { report: Report::LimitsTooLow, .. })
            }
        }
    }

    fn apply(&mut self, action: Action, input: &Input<Self>) {
        match (action, input) {
            (Action::NoteOutput, Input::Done { report: Report::Ran(ran), .. }) => {
                self.ran.retain(|earlier| earlier.program != ran.program);
                self.ran.push(ran.clone());
            }
            (Action::NoteRecovery, Input::Done { report: Report::Recovered(end), .. }) => {
                self.recovery = Some(end.clone());
            }
            (Action::NoteObstacle, Input::Failed { problem, .. }) => {
                self.record_obstacle(problem.to_string());
            }
            (Action::NoteObstacle, Input::Elapsed { delay, .. }) => {
                self.record_obstacle(self.timeout_message(*delay));
            }
            (
                Action::NoteProblem,
                Input::Failed { problem, .. }
                | Input::Done { report: Report::Rejected(problem), .. },
            ) => {
                self.record_problem(&problem.to_string());
            }
            (Action::NoteTimeout, Input::Elapsed { delay, .. }) => {
                self.record_problem(&self.timeout_message(*delay));
            }
            (Action::NextMethod, _) => {
                self.method += 1;
                self.obstacle.clear();
            }
            _ => {}
        }
    }
}

impl Flow for Bootstrap {
    type Names = Names;
    type Event = Event;
    const ID: &'static str = "bootstrap";

    fn name(event: &Event) -> EventName {
        match *event {}
    }

    fn operation(&self, activity: Activity) -> Operation {
        let (epoch, method) = (self.epoch, self.method_name().to_string());
        match activity {
            Activity::CreateCluster => Operation::CreateCluster { method },
            Activity::VerifyRestored => Operation::VerifyRestored { method },
            Activity::StartRestored => {
                Operation::StartPostgres { start_as: StartAs::Restored { epoch, method } }
            }
            Activity::AwaitRecovery => Operation::AwaitRecovery,
            Activity::AwaitRepair => {
                let delay_ms = RETRY_DELAYS.delay_ms(self.obstacles.saturating_sub(1));
                Operation::AwaitRepair { method, obstacle: self.obstacle.clone(), delay_ms }
            }
            Activity::CheckTarget => Operation::CheckTarget,
            Activity::CreateSuperuser => Operation::CreateSuperuser,
            Activity::StopRestored => Operation::StopPostgres { mode: StopMode::Fast },
            Activity::StartPrimary => {
                Operation::StartPostgres { start_as: StartAs::Primary { epoch } }
            }
            Activity::RunScript => Operation::RunPostBootstrap,
            Activity::CreateRoles => Operation::CreateRoles,
            Activity::SealCluster => Operation::SealCluster,
            Activity::StopFailed => Operation::StopPostgres { mode: StopMode::Immediate },
            Activity::SetAside => {
                Operation::MoveDataDirectoryAside { suffix: String::from("failed") }
            }
        }
    }

    fn delay(&self, delay: Delay) -> Millis {
        match delay {
            Delay::CreateTimeout => self.limits.method_ms.unwrap_or(NO_LIMIT_MS),
            Delay::RecoveryTimeout => self.limits.recovery_ms.unwrap_or(NO_LIMIT_MS),
            Delay::ScriptTimeout => self.limits.script_ms.unwrap_or(NO_LIMIT_MS),
            Delay::StartTimeout => 600_000,
        }
    }

    fn problem(&self) -> Option<&str> {
        (!self.problem.is_empty()).then_some(self.problem.as_str())
    }
}

impl FollowsSituation for Bootstrap {}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::Machine;

    /// Returns a flow with a second method, whose steps have succeeded until it reached `state`.
    fn restoring(state: State) -> Machine<Bootstrap> {
        let methods = vec![String::from("restore"), String::from(INITDB)];
        let flow = Bootstrap { methods, has_script: true, ..Bootstrap::default() };
        let (mut machine, _) = Machine::start(flow);
        while machine.state() != state {
            finish(&mut machine, Report::Done);
        }
        machine
    }

    fn finish(machine: &mut Machine<Bootstrap>, report: Report) -> State {
        let visit = machine.visit();
        machine.handle(Input::Done { visit, report });
        machine.state()
    }

    #[test]
    fn restore_is_kept_after_error_in_any_later_step() {
        use State::*;
        let recovery = [Launching, Recovering, CheckingTarget, NamingSuperuser, Settling];
        let steps = [Starting, RunningScript, CreatingRoles, Sealing];
        for state in recovery.into_iter().chain(steps) {
            let mut machine = restoring(state);
            let visit = machine.visit();
            machine.handle(Input::Failed { visit, problem: "port in use".into() });
            assert_eq!(finish(&mut machine, Report::Done), AwaitingRepair, "{state:?}");
            assert_eq!(machine.knowledge().obstacle, "port in use");
            assert_eq!(finish(&mut machine, Report::Done), Verifying);
            let visit = machine.visit();
            machine.handle(Input::Failed { visit, problem: "disk full".into() });
            assert_eq!(machine.state(), Suspending);
        }
    }

    #[test]
    fn rejected_restore_is_given_up() {
        use State::*;
        for state in [Launching, Recovering, CheckingTarget, RunningScript] {
            let mut machine = restoring(state);
            let next = finish(&mut machine, Report::Rejected("too new".into()));
            assert_eq!(next, if state == RunningScript { Failed } else { Clearing });
            assert_eq!(machine.knowledge().problem, "method restore: too new");
        }
    }

    #[test]
    fn recovery_is_restarted_for_higher_limits() {
        let mut machine = restoring(State::Recovering);
        assert_eq!(finish(&mut machine, Report::LimitsTooLow), State::RaisingLimits);
        assert_eq!(finish(&mut machine, Report::Done), State::Launching);
    }

    #[test]
    fn every_method_is_tried() {
        let another_remains = |method| {
            let methods = vec![String::from("restore"), String::from(INITDB)];
            let bootstrap = Bootstrap { methods, method, ..Bootstrap::default() };
            bootstrap.allows(Guard::MethodRemains, &Input::Start)
        };
        assert!(another_remains(0) && !another_remains(1));
    }

    #[test]
    fn output_and_errors_of_each_method_are_recorded() {
        let methods = vec![String::from("restore"), String::from(INITDB)];
        let mut flow = Bootstrap { methods, ..Bootstrap::default() };
        flow.limits.method_ms = Some(90_000);
        let mut apply = |action, input: Input<Bootstrap>| flow.apply(action, &input);
        let failed = Input::Failed { visit: 1, problem: "no backup".into() };
        apply(Action::NoteProblem, failed);
        apply(Action::NextMethod, Input::Start);
        apply(Action::NoteTimeout, Input::Elapsed { visit: 2, delay: Delay::CreateTimeout });
        let ran = |code| Ran { program: String::from("post_bootstrap"), code, tail: Vec::new() };
        for code in [1, 0] {
            apply(Action::NoteOutput, Input::Done { visit: 3, report: Report::Ran(ran(code)) });
        }
        let end = RecoveryEnd { timeline: 2, ..RecoveryEnd::default() };
        let report = Report::Recovered(end.clone());
        apply(Action::NoteRecovery, Input::Done { visit: 4, report });
        let wanted = "method restore: no backup; method initdb: did not end within \
             bootstrap.method_timeout (90 s)";
        assert_eq!((flow.problem(), flow.method_name()), (Some(wanted), INITDB));
        assert_eq!((flow.ran.as_slice(), flow.recovery), (&[ran(0)][..], Some(end)));
    }

    #[test]
    fn only_custom_method_restores_and_sole_method_is_unnamed() {
        let restores = |name: &str| {
            let flow = Bootstrap { methods: vec![name.to_owned()], ..Bootstrap::default() };
            flow.allows(Guard::IsRestored, &Input::Start)
        };
        assert!(restores("restore") && !restores(INITDB));
        let mut flow = Bootstrap { methods: vec![INITDB.into()], ..Bootstrap::default() };
        assert_eq!(flow.problem(), None);
        flow.record_problem("no room");
        assert_eq!(flow.problem(), Some("no room"));
    }
}
