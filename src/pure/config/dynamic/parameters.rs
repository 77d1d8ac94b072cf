//! Finds the PostgreSQL parameters of a dynamic configuration that Surus does not pass on as
//! written. PostgreSQL itself checks the others.
use super::unusable::{DEFAULT_IS_USED, Findings};
use crate::config::parse::reader::Section;
use crate::config::parse::tree::{Kind, Node};
use crate::config::section::by_role::holds_parameters;
use crate::config::value::scalar::setting_text;
use crate::postgres::guc::managed::{Defect, defect};
use crate::postgres::guc::settings::{is_forbidden, parameter_text};

pub(super) fn check(postgresql: &Section, findings: &Findings) {
    for (key, node) in postgresql.entries() {
        let is_recovery = key == "recovery_conf";
        if !matches!(node.kind, Kind::Map(_)) || !is_recovery && !holds_parameters(key) {
            continue;
        }
        let section = postgresql.child(key);
        let mut set = section.entries().iter().filter(|(_, node)| !node.is_null());
        let has_size = set.any(|(name, _)| name.eq_ignore_ascii_case("wal_keep_size"));
        for (name, node) in section.entries().iter().filter(|(_, node)| !node.is_null()) {
            let value = node.value();
            let text =
                if is_recovery { setting_text(&value) } else { parameter_text(name, &value) };
            if text.is_none() {
                findings.add(&section, name, "must be a single value", "it is ignored");
            } else if !is_recovery && is_forbidden(name) {
                section.warn(name, "has no effect, because postgresql.data_dir names the data");
            } else if key == "parameters"
                && has_size
                && name.eq_ignore_ascii_case("wal_keep_segments")
            {
                section.warn(name, "has no effect, because wal_keep_size is set");
            } else if key == "parameters" {
                check_managed(&section, name, node, findings);
            }
        }
    }
}

fn check_managed(section: &Section, name: &str, node: &Node, findings: &Findings) {
    match defect(name, &node.value()) {
        Some((Defect::Malformed, problem)) => section.fault(name, problem),
        Some((Defect::OutOfRange, problem)) => {
            findings.add(section, name, &problem, DEFAULT_IS_USED)
        }
        None => {}
    }
}
