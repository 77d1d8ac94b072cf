//! Parses the output of `restore.list`. `docs/reference/hooks.md` documents the format.
use std::io::Read;

use jiff::Timestamp;
use serde::Deserialize;
use serde_json::Value;

use super::{Archive, Backup, Extent, Listing, check_label, with_details};
use crate::postgres::wal::DEFAULT_SEGMENT_BYTES;
use crate::postgres::wal::lsn::Lsn;
use crate::problem::Problem;

const OUTPUT_BYTES_MAX: u64 = 16 << 20;

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object with the key backups")]
struct Output {
    backups: Vec<ListedBackup>,
    wal: Option<Vec<ListedRange>>,
    wal_segment_size: Option<u64>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object that describes a backup")]
struct ListedBackup {
    label: String,
    end_time: Value,
    timeline: u32,
    start_lsn: Value,
    end_lsn: Value,
    /// A string, because many JSON tools would round the number.
    system_identifier: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object with the keys first and last")]
struct ListedRange {
    first: String,
    last: String,
    end_time: Option<Value>,
}

/// Returns the backups, except those that have another system identifier.
///
/// # Errors
/// Returns an error that names the first invalid value.
pub fn parse(output: impl Read, system_identifier: &str) -> Result<Listing, Problem> {
    let mut limited = output.take(OUTPUT_BYTES_MAX);
    let parsed = serde_json::from_reader(&mut limited).map_err(|error| match limited.limit() {
        0 => format!("it exceeds {} MiB", OUTPUT_BYTES_MAX >> 20),
        _ => error.to_string(),
    });
    let listing = parsed.and_then(|output| listing(output, system_identifier));
    listing.map_err(|why| with_details("the output of restore.list is invalid", why))
}

fn listing(output: Output, system_identifier: &str) -> Result<Listing, String> {
    let mut backups = Vec::new();
    for (number, listed) in (1..).zip(&output.backups) {
        let backup = backup(listed).map_err(|why| format!("backup {number}: {why}"))?;
        if listed.system_identifier.as_ref().is_none_or(|it| it == system_identifier) {
            backups.push(backup);
        }
    }
    let bytes = output.wal_segment_size.unwrap_or(DEFAULT_SEGMENT_BYTES);
    if !bytes.is_power_of_two() || !(1 << 20..=1 << 30).contains(&bytes) {
        return Err("wal_segment_size must be a power of two from 1 MiB to 1 GiB, in bytes".into());
    }
    let archive = output.wal.map(|ranges| archive(&ranges, bytes)).transpose()?;
    Ok(Listing { archive, ..Listing::new(backups) })
}

fn backup(listed: &ListedBackup) -> Result<Backup, String> {
    check_label(&listed.label)?;
    let (start, end) = (lsn(&listed.start_lsn)?, lsn(&listed.end_lsn)?);
    if listed.timeline == 0 || end < start {
        return Err("timeline must be positive, and end_lsn must not precede start_lsn".into());
    }
    let wal = Some(Extent { timeline: listed.timeline, start, end });
    Ok(Backup { label: listed.label.clone(), ended_at: time(&listed.end_time)?, wal })
}

fn archive(ranges: &[ListedRange], segment_bytes: u64) -> Result<Archive, String> {
    let mut archive = Archive::new(segment_bytes);
    for ListedRange { first, last, end_time } in ranges {
        let added = archive.add(first, last, end_time.as_ref().map(time).transpose()?);
        added.ok_or_else(|| format!("{first:?} to {last:?} are not segments of one timeline"))?;
    }
    Ok(archive)
}

fn lsn(value: &Value) -> Result<Lsn, String> {
    let parsed = value.as_u64().map(Lsn).or_else(|| value.as_str()?.parse().ok());
    parsed.ok_or_else(|| format!("{value} is not an LSN, such as \"0/3000060\""))
}

fn time(value: &Value) -> Result<i64, String> {
    let parsed = match value {
        Value::String(text) => text.parse().ok(),
        _ => value.as_i64().and_then(|second| Timestamp::from_second(second).ok()),
    };
    parsed
        .map(Timestamp::as_second)
        .ok_or_else(|| format!("{value} is neither a Unix time in seconds nor a time with a zone"))
}
