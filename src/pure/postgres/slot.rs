//! Derives the name of a member's replication slot. Every node must compute the same name.
use super::version::{Feature, Version};

/// PostgreSQL's maximum identifier length in bytes.
pub const NAME_LENGTH_MAX: usize = 63;

/// The slot with which a member retains the WAL that is not archived yet.
pub const ARCHIVE_SLOT: &str = "surus_archive";

/// Returns the name of the slot that a primary of this version maintains itself, if there is one.
///
/// SQL can neither advance nor drop that slot. On a standby, its `xmin` never advances, and
/// `hot_standby_feedback` would stop VACUUM on the primary. The slot is therefore deleted before
/// each start as a standby. PostgreSQL creates it again after a promotion.
pub fn reserved_slot(version: Version) -> Option<&'static str> {
    version.has(Feature::CONFLICT_SLOT).then_some("pg_conflict_detection")
}

/// Converts a member name to a slot name. Letters are lowercased, `-` and `.` become `_`, and any
/// other invalid character becomes its code point as `uNNNN`. The result has at most 63 characters.
/// Different names may collide; see [`names_collide`].
pub fn slot_name(member: &str) -> String {
    let is_valid = |b: u8| matches!(b, b'a'..=b'z' | b'0'..=b'9' | b'_');
    if member.len() <= NAME_LENGTH_MAX && member.bytes().all(is_valid) {
        return member.to_owned();
    }
    let mut name = String::new();
    for c in member.chars().flat_map(char::to_lowercase) {
        match c {
            'a'..='z' | '0'..='9' | '_' => name.push(c),
            '-' | '.' => name.push('_'),
            other => name.push_str(&format!("u{:04}", u32::from(other))),
        }
    }
    name.truncate(NAME_LENGTH_MAX);
    name
}

/// Returns the reason why PostgreSQL would alter this member name, if any. PostgreSQL truncates
/// names to 63 bytes and replaces non-ASCII characters in `application_name` with `?`.
pub fn invalid_name_reason(member: &str) -> Option<String> {
    if member.len() > NAME_LENGTH_MAX {
        return Some(format!(
            "is {} bytes long, but PostgreSQL truncates names to {NAME_LENGTH_MAX} bytes; choose \
             a shorter name",
            member.len()
        ));
    }
    (!member.is_ascii()).then(|| {
        String::from(
            "contains characters that are not ASCII, which PostgreSQL replaces with `?` in \
             application_name; choose another name",
        )
    })
}

/// Returns true if PostgreSQL could not distinguish two members, because they have the same slot
/// name or their names differ only in case.
pub fn names_collide(one: &str, other: &str) -> bool {
    one.eq_ignore_ascii_case(other) || slot_name(one) == slot_name(other)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// Spec: SL-1.
    #[test]
    fn altered_or_colliding_names_are_detected() {
        assert_eq!(invalid_name_reason(&"x".repeat(63)), None);
        let message = invalid_name_reason(&"x".repeat(64)).expect("the name is too long");
        assert!(
            message.starts_with("is 64 bytes long, but PostgreSQL truncates names to 63 bytes"),
            "{message}"
        );
        assert!(
            invalid_name_reason("n\u{fc}rnberg")
                .is_some_and(|message| message.contains("not ASCII"))
        );
        assert!(
            names_collide("x-y", "x.y") && names_collide("N1", "n1") && names_collide("a", "a")
        );
        let long = |last: &str| format!("{}{last}", "a b".repeat(20));
        assert!(
            names_collide(&long("1"), &long("2")),
            "both slot names are truncated to the same name"
        );
        assert!(!names_collide("x-y", "xy"));
    }

    /// Spec: SL-1.
    #[test]
    fn member_names_become_valid_slot_names() {
        assert_eq!(slot_name("Node-1.example"), "node_1_example");
        assert_eq!(slot_name("a b:c"), "au0032bu0058c");
        assert_eq!(slot_name("my_slot"), "my_slot");
        assert_eq!(slot_name(&"x".repeat(80)).len(), 63);
    }

    proptest! {
        #[test]
        fn slot_name_is_valid_and_idempotent(member in "\\PC{1,90}") {
            let name = slot_name(&member);
            prop_assert!(!name.is_empty() && name.len() <= NAME_LENGTH_MAX);
            let valid = |b: u8| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'_';
            prop_assert!(name.bytes().all(valid));
            prop_assert_eq!(slot_name(&name), name);
        }
    }
}
