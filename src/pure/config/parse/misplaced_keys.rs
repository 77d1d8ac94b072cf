//! Names the section in which Surus would read a key that is unknown in its own section.
use crate::config::keys::{self, DYNAMIC_NAMES};
use crate::postgres::guc::recovery::is_recovery;

/// The tags that Surus reads. The section `tags` accepts any key, so it has no table of keys.
const TAGS: &str = "nofailover failover_priority nosync sync_priority clonefrom noloadbalance \
                    nostream novote replicatefrom";
/// The sections that exist only in the dynamic configuration.
const DYNAMIC_SECTIONS: [&str; 2] = ["standby_cluster", "peer_cluster"];
const RECOVERY_CONF: &str = "postgresql.recovery_conf";

/// Returns the advice for `key` in the section `path` of a node's file, if it is valid elsewhere.
pub(super) fn in_file(path: &str, key: &str) -> Option<String> {
    let local = move_to(&related(path, file_sections(key)));
    let dynamic = DYNAMIC_NAMES.contains(&key).then(|| {
        "set it at the top level of the dynamic configuration (`surus ctl edit-config`, or \
         `bootstrap.dcs` for a new cluster)"
            .to_owned()
    });
    let advice: Vec<String> = local.into_iter().chain(dynamic).collect();
    (!advice.is_empty()).then(|| advice.join(", or "))
}

/// Like [`in_file`], for a section of the dynamic configuration.
pub(super) fn in_dynamic(path: &str, key: &str) -> Option<String> {
    let has_key = |section: &&str| keys::names_in(section).any(|name| name == key);
    // Below `postgresql`, such a key is more likely a parameter.
    let is_address = path == "postgresql" && ["host", "port"].contains(&key);
    let mut sections = Vec::from_iter(DYNAMIC_NAMES.contains(&key).then_some(""));
    sections.extend(keys::dynamic_setting(key).map(|_| "postgresql"));
    sections.extend(DYNAMIC_SECTIONS.into_iter().filter(has_key).filter(|_| !is_address));
    sections.extend(is_recovery(key).then_some(RECOVERY_CONF));
    sections.extend(Some("postgresql.callbacks").filter(has_key));
    move_to(&sections).or_else(|| {
        let sections = file_sections(key);
        let place = match sections.as_slice() {
            [] => return None,
            ["", ..] => "at the top level".to_owned(),
            _ => below(&sections),
        };
        Some(format!("put it in each node's configuration file, {place}"))
    })
}

/// Returns the sections of a node's file that have `key`. The path of the top level is empty.
fn file_sections(key: &str) -> Vec<&'static str> {
    let mut found = Vec::new();
    for path in keys::section_paths() {
        // The keys of `bin_name` are programs, and a misplaced `initdb` is meant for `bootstrap`.
        let is_candidate = !DYNAMIC_SECTIONS.contains(&path) && path != "postgresql.bin_name";
        if is_candidate && !found.contains(&path) && keys::names_in(path).any(|name| name == key) {
            found.push(path);
        }
    }
    found.extend(TAGS.split(' ').any(|tag| tag == key).then_some("tags"));
    found.extend(is_recovery(key).then_some(RECOVERY_CONF));
    found
}

/// Returns the `sections` that differ from `path` only by indentation, or else all of them.
fn related(path: &str, sections: Vec<&'static str>) -> Vec<&'static str> {
    let is_related =
        |other: &&str| other.starts_with(&format!("{path}.")) || path.starts_with(*other);
    let near: Vec<&str> = sections.iter().copied().filter(is_related).collect();
    if near.is_empty() { sections } else { near }
}

fn move_to(sections: &[&str]) -> Option<String> {
    match sections {
        [] => None,
        ["", ..] => Some("remove its indentation, because it is a top-level key".into()),
        _ => Some(format!("put it {}", below(sections))),
    }
}

fn below(sections: &[&str]) -> String {
    format!("below `{}`", sections.join("` or `"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_of_another_section_gets_that_section() {
        for (path, key, advice) in [
            ("", "data_dir", "below `raft` or `postgresql`"),
            ("", "nofailover", "below `tags`"),
            ("postgresql", "initdb", "below `bootstrap`"),
            ("postgresql", "on_start", "below `postgresql.callbacks`"),
            ("postgresql", "restore_command", "below `postgresql.recovery_conf`"),
            ("postgresql", "synchronous_mode", "the dynamic configuration"),
            ("postgresql.authentication", "sslmode", "`postgresql.authentication.superuser`"),
            ("bootstrap", "standby_cluster", "`bootstrap.dcs`"),
            ("raft", "certfile", "put it below `raft.tls`"),
            ("restapi", "watchdog", "top-level key"),
        ] {
            let found = in_file(path, key).unwrap_or_default();
            assert!(found.contains(advice), "{path}.{key}: {found}");
        }
        for (path, key, advice) in [
            ("postgresql", "slots", "top-level key"),
            ("", "primary_slot_name", "below `standby_cluster`"),
            ("", "initdb", "configuration file, below `bootstrap`"),
            ("standby_cluster", "tags", "configuration file, at the top level"),
        ] {
            let found = in_dynamic(path, key).unwrap_or_default();
            assert!(found.contains(advice), "{path}.{key}: {found}");
        }
        assert_eq!([in_file("postgresql", "port"), in_dynamic("postgresql", "port")], [None, None]);
    }
}
