//! Parses `backup_label`, which marks a base backup that recovery must make consistent.
use crate::postgres::wal::lsn::Lsn;
use crate::problem::Problem;

/// The starting point of a base backup's recovery.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BackupLabel {
    /// LSN of the oldest WAL that recovery needs.
    pub start: Lsn,
    /// LSN of the checkpoint at which recovery starts.
    pub checkpoint: Lsn,
    /// The timeline of both LSNs, or `None` if the file omits it.
    pub timeline: Option<u32>,
    /// The backup method, such as `streamed` or `pg_rewind`, or `None` if the file omits it.
    pub method: Option<String>,
    /// The backup source, `primary` or `standby`, or `None` if the file omits it.
    pub from: Option<String>,
}

/// Parses the file. Returns an error if either of the two LSNs that recovery needs is missing.
pub fn parse(text: &str) -> Result<BackupLabel, Problem> {
    let get = |name: &str| {
        text.lines()
            .filter_map(|line| line.split_once(": "))
            .find(|(key, _)| *key == name)
            .map(|(_, value)| value.trim())
    };
    let lsn = |name: &str| -> Result<Lsn, Problem> {
        let value = get(name).ok_or_else(|| format!("backup_label has no `{name}`"))?;
        value.split_whitespace().next().unwrap_or_default().parse()
    };
    Ok(BackupLabel {
        start: lsn("START WAL LOCATION")?,
        checkpoint: lsn("CHECKPOINT LOCATION")?,
        timeline: get("START TIMELINE").and_then(|text| text.parse().ok()),
        method: get("BACKUP METHOD").map(str::to_owned),
        from: get("BACKUP FROM").map(str::to_owned),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const SAMPLE: &str = "START WAL LOCATION: 0/2000028 (file 000000010000000000000002)\n\
        CHECKPOINT LOCATION: 0/2000060\nBACKUP METHOD: streamed\nBACKUP FROM: primary\n\
        START TIME: 2026-11-22 15:00:00 UTC\nLABEL: pg_basebackup base backup\nSTART TIMELINE: 1\n";

    #[test]
    fn parses_streamed_backup_label() {
        let label = parse(SAMPLE).expect("whole");
        assert_eq!((label.start, label.checkpoint), (Lsn(0x200_0028), Lsn(0x200_0060)));
        assert_eq!((label.timeline, label.from.as_deref()), (Some(1), Some("primary")));
    }

    #[test]
    fn parse_error_names_missing_field() {
        let text = SAMPLE.replace("CHECKPOINT LOCATION", "X");
        assert!(parse(&text).expect_err("no checkpoint").says("CHECKPOINT LOCATION"));
    }
}
