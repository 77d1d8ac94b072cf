use super::*;

#[test]
fn version_parts_are_zero_padded() {
    assert_eq!(version_digits("4.1.4"), "040104");
    assert_eq!(version_digits("10.12.3"), "101203");
}

#[test]
fn timestamps_convert_to_epoch_seconds() {
    assert_eq!(epoch(Some("2026-11-22 07:23:47.047734+00:00")), "1795332227.047734");
    assert_eq!(epoch(None), "0");
    assert_eq!(epoch(Some("soon")), "0");
}

#[test]
fn labels_are_escaped() {
    assert_eq!(escape("a\"b\\c"), "a\\\"b\\\\c");
}
