//! Selects a mutation at run time. `scripts/mutations` adds this module to its copy of surus-pure.
use std::sync::LazyLock;
use std::{env, fs};

use surus_statechart::{Chart, Text};

static ACTIVE: LazyLock<String> = LazyLock::new(|| env::var("SURUS_MUTATION").unwrap_or_default());

pub fn is_active(name: &str) -> bool {
    *ACTIVE == name
}

/// Returns the active mutation's version of a chart, or else the original.
pub fn chart(original: &'static Chart) -> &'static Chart {
    static CHARTS: LazyLock<Vec<Chart>> = LazyLock::new(|| {
        let directory = format!("{}/../../charts/{}", env!("CARGO_MANIFEST_DIR"), *ACTIVE);
        let files = fs::read_dir(directory).into_iter().flatten().flatten();
        let texts = files.filter_map(|file| fs::read_to_string(file.path()).ok());
        texts.map(|json| Chart::parse(&json).unwrap_or_else(|errors| invalid(&errors))).collect()
    });
    let Some(chart) = CHARTS.iter().find(|chart| chart.id == original.id) else { return original };
    // The compiled enums are indexes into these tables.
    fn names(chart: &Chart) -> [&[Text]; 5] {
        [&chart.events, &chart.guards, &chart.actions, &chart.activities, &chart.delays]
    }
    if names(chart) != names(original) || chart.states != original.states {
        invalid(&"only transitions may change, and the chart's names must keep their order");
    }
    chart
}

/// Exits instead of panicking, because the simulator would report a panic as a detected mutation.
fn invalid(reason: &dyn std::fmt::Debug) -> ! {
    eprintln!("invalid chart mutation: {reason:?}");
    std::process::exit(2)
}
