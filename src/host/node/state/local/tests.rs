use super::*;
use surus_pure::cluster::sync::STRICT_PLACEHOLDER;

/// Otherwise a standby could qualify although it lacks commits acknowledged under other names.
#[test]
fn timeline_is_clean_while_commits_wait_for_placeholder() {
    let taken = |first: &str, timeline: u32, names: &str, in_recovery: bool| {
        let synchronous_standby_names = names.to_owned();
        let sql =
            SqlFacts { timeline, synchronous_standby_names, in_recovery, ..SqlFacts::default() };
        let first_names = Some((3, first.to_owned()));
        let mut seen = Observed { sql: Some(sql), first_names, ..Observed::default() };
        let taken = seen.take_first_names();
        assert_eq!(seen.first_names, None, "the names are about to change");
        taken
    };
    let strict = STRICT_PLACEHOLDER;
    assert_eq!(taken(strict, 3, strict, false), Some(3));
    assert_eq!(taken(strict, 4, strict, false), None, "the record is for another timeline");
    assert_eq!(taken(strict, 3, "n2", false), None, "different names are in effect");
    assert_eq!(taken("n2", 3, "n2", false), None, "commits waited for a real standby");
    assert_eq!(taken(strict, 3, strict, true), None, "a standby acknowledges no commits");
}
