//! Sends a node's report as the difference from its previous report on the same connection.
//!
//! Every node reports its facts to every peer once per second, and few of them change. The receiver
//! rebuilds the exact bytes of the report, so consensus sees no difference. The encoding is applied
//! after the queue, which may drop reports, and every connection starts without a previous report.
//!
//! A report is split at each comma, without regard to its JSON structure. A delta is a
//! comma-separated list of the changed parts as `INDEX:TEXT`, such as `2:"serial":124`. A report
//! with another number of parts is sent in full.
use std::io::Write as _;

use super::frame::Frame;
use super::wire::Wire;
use surus_pure::problem::Problem;

/// The start of a serialized `PeerMessage::Facts`.
const REPORT_PREFIX: &[u8] = br#"{"facts":"#;
/// Maximum size in bytes of a report that takes part in deltas. It bounds the memory of a
/// connection, and the work that a short delta can cause.
const REPORT_BYTES_MAX: usize = 256 * 1024;

/// The last report in one direction of a connection. It is empty if there was none.
#[derive(Default)]
pub struct LastReport(Vec<u8>);

impl LastReport {
    /// Returns what to send for `frame`, which is a delta if that is shorter.
    pub fn encode(&mut self, frame: Frame) -> Wire {
        let Some(report) = report_in(&frame) else { return Wire::Payload(frame) };
        let delta = difference(&self.0, report).filter(|delta| delta.len() < report.len());
        report.clone_into(&mut self.0);
        delta.map_or(Wire::Payload(frame), Wire::ReportDelta)
    }

    /// Replaces a delta by the report that it encodes, and returns other frames unchanged.
    ///
    /// # Errors
    /// Returns an error if a delta does not fit the last report. The connection must then be
    /// closed, because later deltas would yield wrong reports.
    pub fn decode(&mut self, wire: Wire) -> Result<Wire, Problem> {
        let frame = match wire {
            Wire::Payload(frame) => frame,
            Wire::ReportDelta(delta) => {
                let frame = apply(&self.0, &delta).map(Frame::Peer);
                frame
                    .filter(|frame| report_in(frame).is_some())
                    .ok_or("the peer sent a change that does not fit its previous report")?
            }
            other => return Ok(other),
        };
        if let Some(report) = report_in(&frame) {
            report.clone_into(&mut self.0);
        }
        Ok(Wire::Payload(frame))
    }
}

fn report_in(frame: &Frame) -> Option<&[u8]> {
    let Frame::Peer(bytes) = frame else { return None };
    (bytes.starts_with(REPORT_PREFIX) && bytes.len() <= REPORT_BYTES_MAX).then_some(&bytes[..])
}

fn parts(bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    bytes.split(|byte| *byte == b',')
}

/// Returns the delta from `old` to `new`, or `None` if their numbers of parts differ.
fn difference(old: &[u8], new: &[u8]) -> Option<Vec<u8>> {
    let (mut old_parts, mut delta) = (parts(old), Vec::new());
    for (index, part) in parts(new).enumerate() {
        if old_parts.next()? != part {
            let separator = if delta.is_empty() { "" } else { "," };
            write!(delta, "{separator}{index}:").ok()?;
            delta.extend_from_slice(part);
        }
    }
    old_parts.next().is_none().then_some(delta)
}

/// Returns `old` with the changes in `delta`, or `None` unless they are valid and in order.
fn apply(old: &[u8], delta: &[u8]) -> Option<Vec<u8>> {
    let mut changes = parts(delta).filter(|_| !delta.is_empty()).map(change).peekable();
    let mut new = Vec::with_capacity(old.len() + 1);
    for (index, part) in parts(old).enumerate() {
        let changed = changes.next_if(|next| next.is_some_and(|(at, _)| at == index)).flatten();
        new.extend_from_slice(changed.map_or(part, |(_, text)| text));
        new.push(b',');
    }
    new.pop();
    (!old.is_empty() && changes.next().is_none()).then_some(new)
}

/// Parses `INDEX:TEXT`.
fn change(bytes: &[u8]) -> Option<(usize, &[u8])> {
    let colon = bytes.iter().position(|byte| *byte == b':')?;
    Some((str::from_utf8(&bytes[..colon]).ok()?.parse().ok()?, &bytes[colon + 1..]))
}

#[cfg(test)]
mod tests;
