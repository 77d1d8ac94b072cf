//! Parses the output of `pg_controldata`, which shows the cluster state in the control file.
//!
//! Only C-locale output is supported; the host runs the command with `LC_ALL=C`.
use std::collections::BTreeMap;

use crate::postgres::wal::lsn::Lsn;
use crate::problem::{Problem, problem};

/// initdb's default WAL segment size.
const WAL_SEGMENT_BYTES: u64 = 16 << 20;

/// The control file fields on which decisions depend.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Control {
    /// The identity of the cluster, in decimal digits.
    pub system_identifier: String,
    /// The state as printed, such as `in production`, `shut down` or `in archive recovery`.
    pub state: String,
    /// The catalog version, which differs between releases with incompatible data.
    pub catalog_version: String,
    /// LSN of the latest checkpoint record.
    pub checkpoint: Lsn,
    /// LSN at which recovery from that checkpoint starts.
    pub redo: Lsn,
    /// The timeline of the latest checkpoint.
    pub timeline: u32,
    /// The minimum recovery point; zero unless the cluster was in recovery.
    pub min_recovery_end: Lsn,
    /// The timeline of the minimum recovery point; zero unless the cluster was in recovery.
    pub min_recovery_timeline: u32,
    pub checksums: bool,
    pub wal_segment_bytes: u64,
    /// Whether `wal_log_hints` is on. pg_rewind requires this setting or data checksums.
    pub wal_log_hints: bool,
    /// Lower bounds for a standby's settings, such as `max_connections`, by name.
    pub settings: BTreeMap<String, String>,
}

impl Control {
    /// Returns true if the server was shut down cleanly, in or out of recovery.
    pub fn clean(&self) -> bool {
        matches!(self.state.as_str(), "shut down" | "shut down in recovery")
    }

    /// Returns true if the server was not in recovery when the control file was last written.
    pub fn out_of_recovery(&self) -> bool {
        matches!(
            self.state.as_str(),
            "shut down" | "shutting down" | "in production" | "in crash recovery"
        )
    }

    /// Returns the later of the latest checkpoint and the minimum recovery point.
    pub fn position(&self) -> (u32, Lsn) {
        if self.min_recovery_end > self.checkpoint {
            (self.min_recovery_timeline.max(self.timeline), self.min_recovery_end)
        } else {
            (self.timeline, self.checkpoint)
        }
    }
}

pub fn parse(text: &str) -> Result<Control, Problem> {
    let fields: BTreeMap<&str, &str> = text
        .lines()
        .filter_map(|line| line.split_once(':'))
        .map(|(name, value)| (name.trim(), value.trim()))
        .collect();
    let get = |name: &str| {
        fields.get(name).copied().ok_or_else(|| {
            format!("pg_controldata output has no `{name}`; the control file may be damaged")
        })
    };
    let number = |name: &str| -> Result<u32, Problem> {
        let value = get(name)?;
        value.parse().map_err(|_| problem!("pg_controldata: `{name}` is `{value}`, not a number"))
    };
    Ok(Control {
        system_identifier: digits(get("Database system identifier")?)?,
        state: get("Database cluster state")?.to_owned(),
        catalog_version: get("Catalog version number")?.to_owned(),
        checkpoint: get("Latest checkpoint location")?.parse()?,
        redo: get("Latest checkpoint's REDO location")?.parse()?,
        timeline: number("Latest checkpoint's TimeLineID")?,
        min_recovery_end: get("Minimum recovery ending location")?.parse()?,
        min_recovery_timeline: number("Min recovery ending loc's timeline")?,
        checksums: number("Data page checksum version")? > 0,
        wal_segment_bytes: get("Bytes per WAL segment")?.parse().unwrap_or(WAL_SEGMENT_BYTES),
        wal_log_hints: get("wal_log_hints setting")? == "on",
        settings: settings(&fields),
    })
}

fn digits(text: &str) -> Result<String, Problem> {
    if text.len() >= 10 && text.bytes().all(|byte| byte.is_ascii_digit()) {
        Ok(text.to_owned())
    } else {
        Err(problem!("pg_controldata: `{text}` is not a system identifier"))
    }
}

fn settings(fields: &BTreeMap<&str, &str>) -> BTreeMap<String, String> {
    fields
        .iter()
        .filter_map(|(name, value)| Some((name.strip_suffix(" setting")?, value)))
        .map(|(name, value)| {
            // pg_controldata abbreviates two of the names.
            let name = match name {
                "max_prepared_xacts" => "max_prepared_transactions",
                "max_locks_per_xact" => "max_locks_per_transaction",
                other => other,
            };
            (name.to_owned(), (*value).to_owned())
        })
        .collect()
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub const SAMPLE: &str = "\
pg_control version number:            1300
Catalog version number:               202209061
Database system identifier:           7575292331414216201
Database cluster state:               shut down in recovery
pg_control last modified:             Sun 22 Nov 2026 03:12:45 PM UTC
Latest checkpoint location:           0/3000060
Latest checkpoint's REDO location:    0/3000028
Latest checkpoint's TimeLineID:       2
Latest checkpoint's PrevTimeLineID:   1
Minimum recovery ending location:     0/5000110
Min recovery ending loc's timeline:   3
Bytes per WAL segment:                16777216
wal_log_hints setting:                on
max_connections setting:              100
max_prepared_xacts setting:           7
max_locks_per_xact setting:           64
Data page checksum version:           0
";

    #[test]
    fn parses_stopped_standby() {
        let control = parse(SAMPLE).expect("the sample parses");
        assert_eq!(control.system_identifier, "7575292331414216201");
        assert_eq!(control.position(), (3, Lsn(0x500_0110)));
        assert!(control.clean() && !control.out_of_recovery());
        assert!(control.wal_log_hints && !control.checksums);
        assert_eq!(control.settings["max_prepared_transactions"], "7");
        assert_eq!(control.settings["max_connections"], "100");
        let checked = format!("{SAMPLE}Data page checksum version: 1\n");
        assert!(parse(&checked).expect("whole").checksums);
    }

    /// WAL file names depend on the segment size. With the wrong size, segments that are still
    /// needed would look obsolete.
    #[test]
    fn wal_segment_size_comes_from_control_file() {
        let large = SAMPLE.replace("16777216", "67108864");
        let size = |text: &str| parse(text).expect("whole").wal_segment_bytes;
        assert_eq!((size(SAMPLE), size(&large)), (16 << 20, 64 << 20));
    }

    #[test]
    fn position_is_checkpoint_unless_min_recovery_point_is_later() {
        let text = SAMPLE.replace("0/5000110", "0/0");
        assert_eq!(parse(&text).expect("whole").position(), (2, Lsn(0x300_0060)));
        let both = SAMPLE.replace("0/5000110", "0/3000060");
        assert_eq!(parse(&both).expect("whole").position(), (2, Lsn(0x300_0060)));
    }

    #[test]
    fn parse_error_names_missing_or_invalid_field() {
        let lost = SAMPLE.replace("Database cluster state", "Zustand");
        assert!(parse(&lost).expect_err("incomplete").says("Database cluster state"));
        let odd = SAMPLE.replace("7575292331414216201", "0");
        assert!(parse(&odd).expect_err("no id").says("system identifier"));
    }

    #[test]
    fn cluster_state_determines_clean_and_out_of_recovery() {
        for (state, clean, out_of_recovery) in [
            ("shut down", true, true),
            ("shut down in recovery", true, false),
            ("shutting down", false, true),
            ("in production", false, true),
            ("in crash recovery", false, true),
            ("in archive recovery", false, false),
        ] {
            let control = Control { state: state.to_owned(), ..Control::default() };
            assert_eq!(control.clean(), clean, "{state}");
            assert_eq!(control.out_of_recovery(), out_of_recovery, "{state}");
        }
    }
}
