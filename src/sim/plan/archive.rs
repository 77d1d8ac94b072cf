//! The faults of the storage that holds the WAL archives.
use serde::{Deserialize, Serialize};
use surus_pure::cluster::Millis;

use super::Plan;
use crate::engine::rng::Rng;

/// The behavior of the storage that holds the archives of both sites. The default has no faults.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Storage {
    /// The time from the completion of a file until it is archived.
    pub lag_ms: Millis,
    /// The beginning and the end of a period in which archive_command and restore_command fail.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fails_ms: Option<(Millis, Millis)>,
    /// The beginning and the end of a period in which both commands hang.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hangs_ms: Option<(Millis, Millis)>,
}

impl Storage {
    /// Generates an archive for two seeds in five. It uses a separate random generator.
    pub(super) fn generate(plan: &Plan) -> Option<Storage> {
        let mut rng = Rng::new(plan.seed ^ 0xA2C4_17E5);
        let period = |rng: &mut Rng| {
            let from = rng.between(0, plan.heal_at);
            (from, plan.heal_at.min(from + rng.between(2_000, 60_000)))
        };
        rng.in_thousand(400).then(|| Storage {
            lag_ms: [0, 0, 1_000, 15_000][rng.below(4)],
            fails_ms: rng.in_thousand(300).then(|| period(&mut rng)),
            hangs_ms: rng.in_thousand(300).then(|| period(&mut rng)),
        })
    }

    /// Returns true if a command that starts now transfers its file.
    pub(crate) fn is_available(&self, now: Millis) -> bool {
        let mut outages = self.fails_ms.into_iter().chain(self.hangs_ms);
        !outages.any(|(from, until)| (from..until).contains(&now))
    }
}
