//! Tracks the long steps that are running, so that the node reports the measure that decides whether
//! they continue. The rule is in [`surus_pure::cluster::progress`].
pub(crate) mod commands;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use crate::os::clock;
use surus_pure::cluster::Millis;
use surus_pure::cluster::progress::{Measure, Progress, Step, StepReport};
use surus_pure::problem::Problem;

/// The interval between cheap measurements.
pub const INTERVAL: Duration = Duration::from_secs(1);
/// The standstill after which a transfer of data from another server is considered hung.
pub const TRANSFER_STANDSTILL: Duration = Duration::from_secs(600);

/// The steps of this process, the newest last.
static STEPS: Mutex<Vec<Weak<Mutex<Progress>>>> = Mutex::new(Vec::new());
/// The time at which the step of an operation last made progress.
static ADVANCED_AT: Mutex<Option<Millis>> = Mutex::new(None);

/// A step that the node reports until every clone of this value is dropped.
#[derive(Clone, Debug)]
pub struct RunningStep {
    progress: Arc<Mutex<Progress>>,
    is_background: bool,
}

impl RunningStep {
    /// Begins the step of an operation. Its progress postpones the timeout of the flow's state, if
    /// [`surus_pure::machine::stack::postponement`] permits that.
    pub fn begin(step: Step) -> RunningStep {
        RunningStep::register(step, false)
    }

    /// Begins a step that no flow waits for. It is reported only while no other step is running.
    pub fn begin_in_background(step: Step) -> RunningStep {
        RunningStep::register(step, true)
    }

    fn register(step: Step, is_background: bool) -> RunningStep {
        let progress = Arc::new(Mutex::new(Progress::begin(step, clock::now())));
        let mut steps = lock(&STEPS);
        steps.retain(|step| step.strong_count() > 0);
        let at = if is_background { 0 } else { steps.len() };
        steps.insert(at, Arc::downgrade(&progress));
        RunningStep { progress, is_background }
    }

    pub fn observe(&self, measure: Measure) {
        let (mut progress, now) = (lock(&self.progress), clock::now());
        progress.observe(measure, now);
        if progress.idle_ms(now) == 0 && !self.is_background {
            *lock(&ADVANCED_AT) = Some(now);
        }
    }

    /// Checks that the step has made progress within the last `standstill`.
    ///
    /// # Errors
    /// Returns an error that names the step and the duration of its standstill.
    pub fn check(&self, standstill: Duration) -> Result<(), Problem> {
        let standstill_ms = Millis::try_from(standstill.as_millis()).unwrap_or(Millis::MAX);
        lock(&self.progress).check(standstill_ms, clock::now())
    }

    /// Awaits `work`, and calls `measure` after every `interval`. A measurement that blocks delays
    /// neither `work` nor the detection of a standstill.
    ///
    /// # Errors
    /// Drops `work` and returns an error if the step makes no progress for `standstill`.
    pub async fn supervise<T>(
        &self,
        (interval, standstill): (Duration, Duration),
        measure: impl AsyncFnMut() -> Measure,
        work: impl Future<Output = T>,
    ) -> Result<T, Problem> {
        tokio::select! {
            biased;
            result = self.measure_during(interval, measure, work) => Ok(result),
            problem = self.until_stalled(interval, || standstill) => Err(problem),
        }
    }

    /// Like [`RunningStep::supervise`], for work that only the flow's timeout ends.
    pub async fn measure_during<T>(
        &self,
        interval: Duration,
        mut measure: impl AsyncFnMut() -> Measure,
        work: impl Future<Output = T>,
    ) -> T {
        let measuring = async {
            loop {
                tokio::time::sleep(interval).await;
                self.observe(measure().await);
            }
        };
        tokio::select! {
            biased;
            result = work => result,
            never = measuring => never,
        }
    }

    /// Waits until the step has stood still for the time that its current phase permits.
    pub async fn until_stalled(
        &self,
        interval: Duration,
        standstill: impl Fn() -> Duration,
    ) -> Problem {
        // A second check lets the step be measured after the whole host was frozen.
        let mut was_stalled = false;
        loop {
            tokio::time::sleep(interval).await;
            match self.check(standstill()) {
                Err(problem) if was_stalled => return problem,
                result => was_stalled = result.is_err(),
            }
        }
    }
}

/// Returns the report of the newest step that is running. A shutdown takes precedence, because a
/// start that has begun later only waits for it.
pub fn current() -> Option<StepReport> {
    let running: Vec<_> = lock(&STEPS).iter().filter_map(Weak::upgrade).collect();
    let reports = running.iter().map(|step| lock(step).report(clock::now()));
    reports.max_by_key(|report| report.step == Step::Shutdown)
}

/// Returns the time in ms since the step of an operation last made progress, if one ever has.
pub fn idle_ms() -> Option<Millis> {
    lock(&ADVANCED_AT).map(|at| clock::now().saturating_sub(at))
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use super::*;

    const LIMITS: (Duration, Duration) = (Duration::from_millis(5), Duration::from_millis(50));

    /// Promise P9.
    #[tokio::test]
    async fn supervised_work_outlasts_standstill_limit_while_it_progresses() {
        let (step, mut count) = (RunningStep::begin(Step::Rewind), 0);
        let measure = async || {
            count += 1;
            Measure::of_work(count)
        };
        assert_eq!(step.supervise(LIMITS, measure, tokio::time::sleep(LIMITS.1 * 4)).await, Ok(()));
    }

    #[tokio::test]
    async fn supervised_work_fails_if_measure_is_constant_or_blocks() {
        let step = RunningStep::begin(Step::Rewind);
        let constant = step.supervise(LIMITS, async || Measure::of_work(1), pending::<()>()).await;
        let step = RunningStep::begin(Step::Rewind);
        let blocked = step.supervise(LIMITS, async || pending().await, pending::<()>()).await;
        for result in [constant, blocked] {
            assert!(result.is_err_and(|problem| problem.to_string().contains("no progress")));
        }
    }
}
