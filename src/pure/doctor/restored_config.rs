//! Reports the dynamic configuration that restored data contains and the new cluster does not use.
//!
//! Surus does not apply it, because a clone must not write to the archive of its origin.
use serde_json::Value;

use super::next_start::unchecked;
use super::{Finding, warning};
use crate::adoption::missing_from;
use crate::quoting::ctl;

/// Compares `text`, the saved configuration in the file `path`, with the cluster's `config`. The
/// finding has no values, because commands may contain secrets.
pub fn ignored_configuration(path: &str, text: &str, config: &Value) -> Option<Finding> {
    let keys = match missing_from(text, config) {
        Ok(keys) if keys.is_empty() => return None,
        Ok(keys) => keys.join(", "),
        Err(fault) => {
            let cause = format!("{path} {fault}; delete the file if it is not needed");
            return Some(unchecked("the dynamic configuration of the restored data", cause));
        }
    };
    let sentence = format!(
        "the dynamic configuration in the restored data was not applied, and this cluster differs \
         from it in {keys}"
    );
    let remedy = format!(
        "if this cluster replaces the one that was backed up, run `{}` on this member; a clone \
         must not use its origin's archive, so delete that file to dismiss this finding",
        ctl("edit-config").option("--apply", path)
    );
    Some(warning("ignored_configuration", sentence, remedy))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::config::dynamic::for_patroni::for_patroni;

    #[test]
    fn only_keys_of_the_backup_are_named() {
        let origin = json!({"ttl": 30, "pause": true, "synchronous_mode": true,
            "postgresql": {"parameters": {"archive_command": "push hunter2"}}});
        let text = for_patroni(&origin).to_string();
        let config = json!({"ttl": 30, "check_timeline": true});
        let found = ignored_configuration("/saved", &text, &config).expect("two keys differ");
        let keys = "in synchronous_mode, postgresql.parameters.archive_command";
        assert!(found.sentence.ends_with(keys), "{found:?}");
        assert!(found.remedy.contains("edit-config --apply /saved"), "{found:?}");
        assert_eq!(ignored_configuration("/saved", &text, &origin), None);
    }

    #[test]
    fn damaged_file_is_reported() {
        let found = ignored_configuration("/saved", "[", &json!({})).expect("a finding");
        assert!(found.sentence.contains("/saved is neither valid JSON"), "{found:?}");
    }
}
