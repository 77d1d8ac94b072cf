//! Formats the progress of a replica build as one line, for `list` and `reinit --wait`.
use indicatif::{BinaryBytes, HumanDuration};
use std::time::Duration;

use surus_pure::cluster::facts::BuildProgress;
use surus_pure::flow::replica_build::BASEBACKUP;
use surus_pure::why::diagnosis::build_error;

/// Formats the progress, followed by the last failure if the build is waiting because of it.
pub fn line(build: &BuildProgress) -> String {
    match build_error(build) {
        Some(reason) => format!("{}, {reason}", summary(build)),
        None => summary(build),
    }
}

/// Formats the progress, for example `basebackup from n1: copying, 10.00 MiB of 40.00 MiB, 5.00
/// MiB/s, 6 seconds left`. Unknown values are omitted.
pub fn summary(build: &BuildProgress) -> String {
    let mut parts = vec![headline(build)];
    parts.extend(bytes(build));
    let attempt = build.attempt;
    if attempt > 1 {
        parts.push(format!("attempt {attempt}"));
    }
    if let Some(seconds) = build.next_attempt_s {
        parts.push(format!("retrying in {seconds} s"));
    }
    parts.join(", ")
}

/// Formats the method, source and phase, for example `basebackup from n1: copying`. If there are
/// several methods, the method's number is included.
pub fn headline(build: &BuildProgress) -> String {
    let of = match build.methods {
        0 | 1 => String::new(),
        methods => format!(" ({} of {methods})", build.method_number),
    };
    let from = source(build).map(|source| format!(" from {source}")).unwrap_or_default();
    format!("{}{of}{from}: {}", build.method, build.phase)
}

/// Returns the member from which the data is copied. That is unknown for a custom method, which is
/// given a member's address but may read a backup repository instead.
pub fn source(build: &BuildProgress) -> Option<&str> {
    let is_built_in = build.method == BASEBACKUP || build.bytes_fetched.is_some();
    Some(build.source.as_str()).filter(|name| !name.is_empty() && is_built_in)
}

fn bytes(build: &BuildProgress) -> Vec<String> {
    let (done, total) = (build.bytes_done, build.bytes_total);
    let mut parts = vec![];
    let amount = match (done, total) {
        (0, 0) => return parts,
        (done, 0) => format!("{} so far", BinaryBytes(done)),
        (done, total) => format!("{} of {}", BinaryBytes(done), BinaryBytes(total)),
    };
    parts.push(match build.bytes_fetched {
        Some(fetched) => format!("{amount} compared, {} fetched", BinaryBytes(fetched)),
        None => amount,
    });
    let rate = build.bytes_per_second;
    if rate > 0 {
        parts.push(format!("{}/s", BinaryBytes(rate)));
    }
    if let Some(eta) = build.eta_s {
        parts.push(format!("{} left", HumanDuration(Duration::from_secs(eta))));
    }
    parts
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ctl::testing::typed;
    use serde_json::{Value, json};

    fn build() -> Value {
        json!({"method": "basebackup", "method_number": 1, "methods": 1, "attempt": 1,
            "source": "n1", "phase": "copying", "bytes_done": 0, "bytes_total": 0,
            "bytes_per_second": 0, "eta_s": null, "next_attempt_s": null, "problem": ""})
    }

    #[test]
    fn unknown_values_are_omitted() {
        assert_eq!(line(&typed(&build())), "basebackup from n1: copying");
        let mut custom = build();
        custom["bytes_done"] = (10 << 20).into();
        custom["source"] = "".into();
        custom["methods"] = 2.into();
        assert_eq!(line(&typed(&custom)), "basebackup (1 of 2): copying, 10.00 MiB so far");
    }

    #[test]
    fn custom_method_is_shown_without_source() {
        let mut restore = build();
        restore["method"] = "pgbackrest".into();
        assert_eq!(line(&typed(&restore)), "pgbackrest: copying");
    }

    #[test]
    fn progress_shows_bytes_rate_and_remaining_time() {
        let mut copy = build();
        for (key, value) in [("bytes_done", 10 << 20), ("bytes_total", 40 << 20), ("eta_s", 6)] {
            copy[key] = value.into();
        }
        copy["bytes_per_second"] = (5 << 20).into();
        let wanted =
            "basebackup from n1: copying, 10.00 MiB of 40.00 MiB, 5.00 MiB/s, 6 seconds left";
        assert_eq!(line(&typed(&copy)), wanted);
    }

    /// Spec: CPY-12.
    #[test]
    fn delta_copy_shows_compared_and_fetched_bytes() {
        let copy = json!({"method": "delta", "source": "n1", "phase": "copying", "eta_s": 6,
            "bytes_done": 10 << 20, "bytes_total": 40 << 20, "bytes_fetched": 1 << 20});
        let wanted = "delta from n1: copying, 10.00 MiB of 40.00 MiB compared, 1.00 MiB fetched, \
             6 seconds left";
        assert_eq!(line(&typed(&copy)), wanted);
    }

    #[test]
    fn failure_is_shown_with_next_attempt() {
        let mut failed = build();
        failed["phase"] = "backing off".into();
        failed["attempt"] = 2.into();
        failed["next_attempt_s"] = 7.into();
        failed["problem"] = "basebackup from n1: disk full".into();
        let wanted = "basebackup from n1: backing off, attempt 2, retrying in 7 s, basebackup from n1: \
             disk full";
        assert_eq!(line(&typed(&failed)), wanted);
    }
}
