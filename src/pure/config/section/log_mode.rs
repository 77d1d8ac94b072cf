//! Parses `log.mode`, the permission bits of the log file.
use crate::config::parse::reader::Section;

/// Returns the permission bits, or `None` to use the umask. `640` lacks the leading zero that makes
/// it octal, and as a decimal number would not even let the owner read the file, so it is read as
/// `0640`. The same applies to `755`, which is too large as a decimal number.
pub(crate) fn read(section: &Section) -> Option<u32> {
    let bits = section.integer("mode", None, 0)?;
    let written = section.text("mode").unwrap_or_default();
    let has_only = |digits: &str| written.len() == 3 && written.chars().all(|c| digits.contains(c));
    let is_octal = has_only("046") || bits > 0o777 && has_only("01234567");
    if is_octal && !written.starts_with('0') {
        section.warn("mode", format!("is interpreted as 0{written}; add the leading zero"));
        return u32::from_str_radix(&written, 8).ok();
    }
    if bits > 0o777 {
        let message = format!("`{written}` is not a valid file mode; write 0640, for example");
        section.fault("mode", message);
    }
    u32::try_from(bits & 0o777).ok()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::config::parse::diagnostics::Report;
    use crate::config::parse::yaml;

    /// Read as decimal, `640` would give the mode `-w-------`, and `440` would give `-rw-rwx---`.
    /// Source: patroni/patroni#3122.
    #[test]
    fn mode_without_leading_zero_is_octal() {
        let mode = |text: &str| {
            let report = Report::default();
            let text = format!("mode: {text}\n");
            let node = yaml::parse(&Arc::from("f"), &text, &report).expect("YAML");
            let bits = read(&Section::top(&node, &report));
            let (faults, warnings) = report.finish();
            (bits, faults.len(), warnings.len())
        };
        for (text, bits, warnings) in [
            ("640", 0o640, 1),
            ("440", 0o440, 1),
            ("'600'", 0o600, 1),
            ("755", 0o755, 1),
            ("0640", 0o640, 0),
            ("0o640", 0o640, 0),
            ("0620", 0o620, 0),
            ("416", 0o640, 0),
        ] {
            assert_eq!(mode(text), (Some(bits), 0, warnings), "{text}");
        }
        assert_eq!(mode("1640").1, 1, "the mode has a bit that a log file does not need");
        assert_eq!(mode("4294967712").1, 1, "0640 plus a bit outside any file mode");
    }
}
