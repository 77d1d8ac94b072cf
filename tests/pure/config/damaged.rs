//! Tests with corrupted and arbitrary input: nothing panics and no secret is revealed.
use proptest::prelude::*;
use serde_json::json;

use super::*;

/// Generates the sample with some lines removed, duplicated, truncated, indented or overwritten.
fn mutated() -> impl Strategy<Value = String> {
    let lines: Vec<&str> = SAMPLE.lines().collect();
    let count = lines.len();
    let values = prop::sample::select(vec![
        "", "~", "[]", "{}", "[1]", "x", "-1", "on", "'", "1e9", "*a", "- -", "{a: [}",
    ]);
    prop::collection::vec((0..count, 0..6u8, values), 1..6).prop_map(move |changes| {
        let mut lines: Vec<String> = lines.iter().map(|line| line.to_string()).collect();
        for (at, kind, value) in changes {
            let line = lines[at].clone();
            lines[at] = match kind {
                0 => String::new(),
                1 => format!("{line}\n{line}"),
                2 => line.chars().take(line.len() / 2).collect(),
                3 => format!("  {line}"),
                4 => format!("{}: {value}", line.split(':').next().unwrap_or_default()),
                _ => format!("{line}{value}"),
            };
        }
        lines.join("\n")
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(300))]

    #[test]
    fn arbitrary_text_yields_single_line_errors_without_panic(
        text in "(\\PC|[\n:\\-{}\\[\\]&*#'\" ]){0,200}"
    ) {
        for fault in faults(&text) {
            prop_assert!(fault.starts_with("surus.yml:") && !fault.contains('\n'), "{}", fault);
        }
    }

    #[test]
    fn corrupted_file_never_panics_or_reveals_secrets(text in mutated()) {
        let shown = match read(&text) {
            Ok(config) => format!("{} {:?}", redacted(&config), config.warnings),
            Err(faults) => format!("{faults:?}"),
        };
        prop_assert!(!shown.contains("super-geheim") && !shown.contains("raft-geheim"), "{}", shown);
    }

    #[test]
    fn any_dynamic_config_yields_consistent_timings(
        ttl in any::<i32>(), loop_wait in any::<i32>(), retry in any::<i32>()
    ) {
        let value = json!({"ttl": ttl, "loop_wait": loop_wait, "retry_timeout": retry});
        let dynamic = Dynamic::from_value(Some(&value));
        prop_assert!(dynamic.ttl_ms >= 2000 && dynamic.loop_wait_ms >= 1000);
        prop_assert!(dynamic.retry_timeout_ms >= 1000);
        prop_assert!(dynamic.loop_wait_ms + dynamic.retry_timeout_ms <= dynamic.ttl_ms);
    }
}
