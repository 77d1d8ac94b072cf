//! Parses `wal-e backup-list --detail LATEST` and decides whether that backup is worth fetching.
use super::lsn::Lsn;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Backup {
    /// The LSN at which the backup starts.
    pub start: Lsn,
    /// Size of the backed-up data directory, or `None` for file storage, which does not list it.
    pub bytes: Option<u64>,
}

/// The reason why no backup can be chosen.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ListingError {
    /// The listing is incomplete, possibly only temporarily.
    Unreadable(String),
    /// The listing has no latest backup, or more than one.
    NotOne(usize),
}

/// Limits on the WAL to replay. Beyond them, a base backup from the primary is faster.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Maximum amount of WAL in MiB.
    pub wal_megabytes: u64,
    /// Maximum amount of WAL as a percentage of the backup size.
    pub wal_percent: u64,
}

impl Limits {
    /// Returns true if the backup is worth fetching. `wal_bytes` is the amount of WAL written since
    /// the backup started.
    pub fn allow(&self, backup: &Backup, wal_bytes: u64) -> bool {
        let part = |bytes: u64| u128::from(bytes) * u128::from(self.wal_percent);
        u128::from(wal_bytes) < u128::from(self.wal_megabytes) << 20
            && backup.bytes.is_none_or(|bytes| u128::from(wal_bytes) * 100 < part(bytes))
    }
}

/// Parses the listing, which consists of a header and one row, both tab-separated.
pub fn parse(text: &str) -> Result<Backup, ListingError> {
    let mut lines = text.lines().filter(|line| !line.trim().is_empty());
    let header: Vec<&str> = lines.next().unwrap_or_default().split('\t').map(str::trim).collect();
    let rows: Vec<&str> = lines.collect();
    let column = |name: &str| {
        let index = header.iter().position(|column| *column == name);
        index
            .ok_or_else(|| ListingError::Unreadable(format!("wal-e output has no column `{name}`")))
    };
    let bytes = column("expanded_size_bytes")?;
    let segment = column("wal_segment_backup_start")?;
    let offset = column("wal_segment_offset_backup_start")?;
    let [row] = rows[..] else { return Err(ListingError::NotOne(rows.len())) };
    let fields: Vec<&str> = row.split('\t').map(str::trim).collect();
    let field = |index: usize| fields.get(index).copied().unwrap_or_default();
    let wrong = |index: usize| {
        ListingError::Unreadable(format!(
            "wal-e output has the invalid value `{}` for {}",
            field(index),
            header[index]
        ))
    };
    let begin = segment_start(field(segment)).ok_or_else(|| wrong(segment))?;
    let within = offset_in(field(segment), field(offset)).ok_or_else(|| wrong(offset))?;
    let size = Some(field(bytes)).filter(|text| !text.is_empty());
    Ok(Backup {
        start: Lsn(begin + within),
        bytes: size.map(str::parse).transpose().map_err(|_| wrong(bytes))?,
    })
}

/// Returns the LSN at which a 16 MiB segment begins.
fn segment_start(segment: &str) -> Option<u64> {
    let hex = |text: &str| u64::from_str_radix(text, 16).ok();
    let is_segment_name = segment.len() == 24 && segment.is_ascii();
    let (log, number) = is_segment_name.then(|| (&segment[8..16], &segment[16..24]))?;
    Some((hex(log)? << 32) + (hex(number).filter(|number| *number < 1 << 8)? << 24))
}

/// Parses the offset within `segment`, which is decimal. For a backup of a stopped server, WAL-E
/// repeats the hexadecimal end of the segment's name instead, so the offset is unknown.
fn offset_in(segment: &str, offset: &str) -> Option<u64> {
    if segment.get(16..) == Some(offset) {
        return Some(0);
    }
    offset.parse().ok().filter(|offset| *offset < 1 << 24)
}

#[cfg(test)]
mod tests {
    use super::*;

    const LISTING: &str = "name\tlast_modified\texpanded_size_bytes\twal_segment_backup_start\t\
        wal_segment_offset_backup_start\twal_segment_backup_stop\twal_segment_offset_backup_stop\n\
        base_000000010000000A00000002_00000040\t2026-11-22T20:00:00.000Z\t1000000000\t\
        000000010000000A000000C2\t00000040\t000000010000000A000000C3\t00000100\n";

    /// Spec: WE-2, WE-5.
    #[test]
    fn start_lsn_keeps_all_digits() {
        let backup = parse(LISTING).expect("a backup");
        assert_eq!(backup.start.to_string(), "A/C2000028");
        assert_eq!(backup.bytes, Some(1_000_000_000));
    }

    #[test]
    fn offset_is_decimal_unless_server_was_stopped() {
        let start = |offset: &str| {
            let listing = LISTING.replace("\t00000040\t", &format!("\t{offset}\t"));
            parse(&listing).map(|backup| backup.start.to_string())
        };
        assert_eq!(start("01234568").as_deref(), Ok("A/C212D688"));
        assert_eq!(start("000000C2").as_deref(), Ok("A/C2000000"));
        let Err(ListingError::Unreadable(why)) = start("x") else { panic!("x is no offset") };
        assert!(why.ends_with("for wal_segment_offset_backup_start"), "{why}");
    }

    /// Spec: WE-2.
    #[test]
    fn wrong_backup_count_is_distinguished_from_bad_listing() {
        let header = LISTING.lines().next().expect("a header");
        assert_eq!(parse(header), Err(ListingError::NotOne(0)));
        let twice = format!("{LISTING}{}\n", LISTING.lines().nth(1).expect("a row"));
        assert_eq!(parse(&twice), Err(ListingError::NotOne(2)));
        for half in ["", "name\tlast_modified\nx\ty\n"] {
            assert!(matches!(parse(half), Err(ListingError::Unreadable(_))), "{half}");
        }
        let segment = "000000010000000A000000C2";
        for (good, odd) in [
            ("1000000000", "much"),
            ("\t00000040\t", "\tffffffffffffffff\t"),
            ("\t00000040\t", "\t16777216\t"),
            (segment, "000000010000000A00000100"),
            (segment, "C2"),
        ] {
            let listing = LISTING.replace(good, odd);
            assert!(matches!(parse(&listing), Err(ListingError::Unreadable(_))), "{odd}");
        }
    }

    /// The row was recorded from WAL-E 1.1.1 with a file:// prefix, for which it lists neither
    /// sizes nor end positions.
    /// Spec: WE-2, WE-3.
    #[test]
    fn only_megabyte_limit_applies_without_backup_size() {
        let row = "base_000000010000000000000015_00000015\t2026-11-23T02:58:49.654707\t\t\
            000000010000000000000015\t00000015\t\t\n";
        let header = LISTING.lines().next().expect("a header");
        let backup = parse(&format!("{header}\r\n{row}")).expect("a backup");
        assert_eq!((backup.start.to_string().as_str(), backup.bytes), ("0/15000000", None));
        let limits = Limits { wal_megabytes: 200, wal_percent: 30 };
        assert!(limits.allow(&backup, (200 << 20) - 1) && !limits.allow(&backup, 200 << 20));
    }

    /// Spec: WE-3, WE-5.
    #[test]
    fn both_limits_apply_exactly() {
        let backup = Backup { start: Lsn(0), bytes: Some(1000 << 20) };
        let limits = Limits { wal_megabytes: 200, wal_percent: 30 };
        assert!(limits.allow(&backup, (200 << 20) - 1));
        assert!(!limits.allow(&backup, 200 << 20));
        let wide = Limits { wal_megabytes: 10240, wal_percent: 30 };
        assert!(wide.allow(&backup, (300 << 20) - 1));
        assert!(!wide.allow(&backup, 300 << 20));
    }
}
