//! Progress reports for a running base backup: bytes, throughput and tool output.
use std::time::Instant;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CopyProgress {
    pub bytes_done: u64,
    /// Total bytes to copy, or 0 if unknown.
    pub bytes_total: u64,
    /// Average throughput since the first report, or 0 until there is a second report.
    pub bytes_per_second: u64,
    /// Whether all data has been received. The tool then syncs it and reports no further progress.
    pub is_received: bool,
}

/// A report from a running base backup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CopyEvent {
    /// Progress, reported about once a second.
    Bytes(CopyProgress),
    /// One line of the program's output.
    Said(String),
}

pub type OnCopyEvent<'a> = &'a mut (dyn FnMut(CopyEvent) + Send);

/// Measures the average throughput since the first report.
#[derive(Default)]
pub struct ThroughputMeter {
    started: Option<(Instant, u64)>,
}

impl ThroughputMeter {
    /// Returns the progress after `bytes_done` bytes. Pass 0 for `bytes_total` if it is unknown.
    pub fn read(&mut self, bytes_done: u64, bytes_total: u64) -> CopyProgress {
        let (started, first) = *self.started.get_or_insert((Instant::now(), bytes_done));
        let millis = started.elapsed().as_millis() as u64;
        let bytes = bytes_done.saturating_sub(first);
        CopyProgress {
            bytes_done,
            bytes_total: if bytes_total == 0 { 0 } else { bytes_total.max(bytes_done) },
            bytes_per_second: bytes.saturating_mul(1000).checked_div(millis).unwrap_or(0),
            is_received: false,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn throughput_is_measured_from_first_report() {
        let mut meter = ThroughputMeter::default();
        let first = meter.read(100, 0);
        assert_eq!((first.bytes_done, first.bytes_total, first.bytes_per_second), (100, 0, 0));
        std::thread::sleep(Duration::from_millis(100));
        let next = meter.read(1_100, 500);
        assert_eq!((next.bytes_done, next.bytes_total), (1_100, 1_100), "the source has grown");
        assert!((1..=10_000).contains(&next.bytes_per_second), "{next:?}");
        assert_eq!(meter.read(1_100, 5_000).bytes_total, 5_000);
    }
}
