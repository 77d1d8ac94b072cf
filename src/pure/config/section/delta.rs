//! Parses `postgresql.delta`, the settings of the built-in replica method `delta`.
use std::path::PathBuf;

use crate::config::parse::reader::Section;
use crate::config::value::tool_options::command_options;
use crate::config::{DELTA, Postgresql, ReplicaMethod};
use crate::postgres::delta::protocol::JOBS_MAX;

const KEYS: [&str; 4] = ["jobs", "max-rate", "waldir", "tablespace-mapping"];
/// The lowest `max-rate` in bytes per second, which is the same as pg_basebackup's.
const RATE_MIN: f64 = 32.0 * 1024.0;

/// The settings of a delta copy.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeltaSettings {
    pub jobs: Option<u32>,
    /// The limit for all connections together, in bytes per second.
    pub max_rate: Option<u64>,
    pub waldir: Option<PathBuf>,
    /// Pairs of a tablespace's location on the source and its local location.
    pub tablespace_mapping: Vec<(PathBuf, PathBuf)>,
}

impl DeltaSettings {
    /// Returns the settings of this node. An absent key takes its value from `basebackup`, because
    /// a delta copy may finish a base backup and must then use the same locations.
    pub fn of(own: &Postgresql) -> DeltaSettings {
        let inherited = own.basebackup.iter();
        let inherited = inherited.filter_map(|it| Some((it.name.clone(), it.value.clone()?)));
        let method = Some(own.method(DELTA)).filter(ReplicaMethod::is_delta).unwrap_or_default();
        let mut settings = DeltaSettings::default();
        for (key, value) in inherited.chain(method.extra) {
            // Invalid values are reported by pg_basebackup or by `read`.
            settings.set(&key, &value).ok();
        }
        settings
    }

    /// Applies one key, or returns the reason why its value is invalid. Ignores unknown keys.
    fn set(&mut self, key: &str, value: &str) -> Result<(), String> {
        let invalid = |expected: &str| format!("`{key}` must be {expected}, but is `{value}`");
        match key {
            "jobs" => {
                let jobs = value.parse().ok().filter(|jobs| (1..=JOBS_MAX).contains(jobs));
                let expected = format!("an integer from 1 to {JOBS_MAX}");
                self.jobs = Some(jobs.ok_or_else(|| invalid(&expected))?);
            }
            "max-rate" => {
                let expected = "at least 32 kilobytes per second, such as `500k` or `100M`";
                self.max_rate = Some(rate(value).ok_or_else(|| invalid(expected))?);
            }
            "waldir" => {
                self.waldir = Some(absolute(value).ok_or_else(|| invalid("an absolute path"))?);
            }
            "tablespace-mapping" => {
                let expected = "two absolute paths in the form OLDDIR=NEWDIR";
                let (from, to) = mapping(value).ok_or_else(|| invalid(expected))?;
                self.tablespace_mapping.retain(|(earlier, _)| *earlier != from);
                self.tablespace_mapping.push((from, to));
            }
            _ => {}
        }
        Ok(())
    }
}

/// Reads the built-in method from the section `postgresql`. As with `basebackup`, the options are a
/// map or a list, and a list can repeat `tablespace-mapping`.
pub(crate) fn read(postgresql: &Section) -> ReplicaMethod {
    let mut extra = Vec::new();
    for option in command_options(postgresql, DELTA, &[]) {
        let (key, value) = (option.name, option.value.unwrap_or_default());
        if !KEYS.contains(&key.as_str()) {
            let known = KEYS.join(", ");
            let message = format!("`{key}` has no effect; the built-in method accepts {known}");
            postgresql.warn(DELTA, message);
        } else if let Err(message) = DeltaSettings::default().set(&key, &value) {
            postgresql.fault(DELTA, message);
        } else {
            extra.push((key, value));
        }
    }
    ReplicaMethod { name: DELTA.into(), extra, ..ReplicaMethod::default() }
}

/// Parses a rate as pg_basebackup does, in kilobytes per second unless the suffix is `M`.
fn rate(text: &str) -> Option<u64> {
    let (number, unit) = match text.strip_suffix('M') {
        Some(number) => (number, 1024.0 * 1024.0),
        None => (text.strip_suffix('k').unwrap_or(text), 1024.0),
    };
    let bytes = number.trim().parse::<f64>().ok()? * unit;
    (bytes.is_finite() && bytes >= RATE_MIN).then_some(bytes as u64)
}

/// Parses `OLDDIR=NEWDIR`. A backslash escapes an equals sign in a path.
fn mapping(text: &str) -> Option<(PathBuf, PathBuf)> {
    let mut separators = text.match_indices('=').filter(|(at, _)| !text[..*at].ends_with('\\'));
    let (Some((at, _)), None) = (separators.next(), separators.next()) else { return None };
    let path = |part: &str| absolute(&part.replace("\\=", "="));
    path(&text[..at]).zip(path(&text[at + 1..]))
}

fn absolute(text: &str) -> Option<PathBuf> {
    let path: PathBuf = PathBuf::from(text).components().collect();
    path.is_absolute().then_some(path)
}
