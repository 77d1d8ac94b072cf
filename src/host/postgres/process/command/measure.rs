//! Measures whether a running command is working.
use std::convert::Infallible;
use std::fmt;
use std::sync::Arc;

use crate::os::{activity, procfs};
use crate::progress::commands::RunningCommand;
use crate::progress::{INTERVAL, RunningStep};
use surus_pure::cluster::progress::Measure;

/// The number of measurements without activity after which the indirect work is measured. That can
/// be expensive.
const IDLE_ROUNDS: u32 = 10;

/// Returns a number that changes while other processes work on behalf of a command. It may block.
#[derive(Clone)]
pub(super) struct IndirectWork(pub(super) Arc<dyn Fn() -> Option<u64> + Send + Sync>);

impl fmt::Debug for IndirectWork {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("IndirectWork")
    }
}

/// The recipients of a command's measurements.
pub(super) struct Meter<'a> {
    pub(super) step: Option<&'a RunningStep>,
    pub(super) command: Option<&'a RunningCommand>,
    pub(super) indirect_work: Option<&'a IndirectWork>,
}

impl Meter<'_> {
    /// Measures the process `pid` and its descendants until the future is dropped.
    pub(super) async fn run(&self, pid: Option<i32>) -> Infallible {
        let is_wanted = self.step.is_some() || self.command.is_some();
        let Some(pid) = pid.filter(|_| is_wanted) else { return std::future::pending().await };
        let (mut last_own, mut last_indirect, mut idle_rounds) = (None, None, 0);
        loop {
            tokio::time::sleep(INTERVAL).await;
            let own = procfs::blocking(move || activity::work(&activity::family(pid))).await;
            let own = own.ok().flatten();
            if let Some(step) = self.step {
                step.observe(Measure { work: own, share: None });
            }
            // A command that cannot be inspected, such as sudo, may be working.
            let mut is_active = own.is_none() || own != last_own;
            last_own = own;
            idle_rounds = if is_active { 0 } else { idle_rounds + 1 };
            if idle_rounds == IDLE_ROUNDS {
                let indirect = self.measure_indirect_work().await;
                is_active = last_indirect.is_some_and(|last| last != indirect);
                (last_indirect, idle_rounds) = (Some(indirect), 0);
            }
            if is_active && let Some(command) = self.command {
                command.record_activity();
            }
        }
    }

    async fn measure_indirect_work(&self) -> Option<u64> {
        let measure = self.indirect_work?.0.clone();
        procfs::blocking(move || measure()).await.ok().flatten()
    }
}
