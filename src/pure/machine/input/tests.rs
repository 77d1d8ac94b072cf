//! Tests that the cause of a record stays short.
use super::shortened;

#[test]
fn long_error_keeps_beginning_and_end() {
    let long = format!("initdb failed: {} | FATAL: disk full", "é".repeat(900));
    let short = shortened(&long, 500);
    assert!(short.starts_with("initdb failed: é") && short.ends_with("| FATAL: disk full"));
    assert_eq!(short.chars().count(), 503);
    assert_eq!(shortened("short", 500), "short");
}
