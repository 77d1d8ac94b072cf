//! Formats warnings as `Warning` headers of a bounded number and size.
//!
//! HTTP clients limit the number of headers, and proxies their total size; nginx allows 4 KiB.

/// Maximum number of warnings that get a header.
const WARNINGS_MAX: usize = 8;
/// Length after which the text of a header is cut.
const TEXT_BYTES_MAX: usize = 300;

/// Returns the header values: the first warnings, and then the number of the others.
pub(super) fn values(warnings: &[String]) -> Vec<String> {
    let more = warnings.len().saturating_sub(WARNINGS_MAX);
    let rest = (more > 0).then(|| format!("and {more} more; see GET /config/warnings"));
    warnings.iter().take(WARNINGS_MAX).chain(&rest).map(|text| value(text)).collect()
}

/// Returns one header value, which contains only printable ASCII characters.
fn value(warning: &str) -> String {
    let mut text = String::new();
    for character in warning.chars() {
        if text.len() >= TEXT_BYTES_MAX {
            text.push_str("...");
            break;
        }
        match character {
            '"' => text.push('\''),
            '\\' => text.push_str("\\\\"),
            ' '..='~' => text.push(character),
            _ => text.push_str(&format!("<U+{:04X}>", u32::from(character))),
        }
    }
    // 199 is the code for a miscellaneous warning (RFC 7234, section 5.5).
    format!("199 surus \"{text}\"")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn header_is_one_quoted_ascii_string() {
        assert_eq!(value("\"é\"\r\n\\"), r#"199 surus "'<U+00E9>'<U+000D><U+000A>\\""#);
    }
}
