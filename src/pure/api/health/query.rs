//! Parses and validates the query parameters of the health checks.
use super::{Query, parameter};
use crate::api::Answer;
use crate::api::format::units;

/// Returns the `lag` parameter in bytes, or `None` if it is absent or invalid.
pub(super) fn lag(query: &Query) -> Option<i64> {
    let text = parameter(query, "lag")?.trim();
    units::bytes(text).or_else(|| {
        let (number, unit) = text.split_at(text.find(char::is_alphabetic)?);
        let unit = match unit.to_ascii_lowercase().as_str() {
            "k" | "kb" | "kib" => "kB",
            "m" | "mb" | "mib" => "MB",
            "g" | "gb" | "gib" => "GB",
            "t" | "tb" | "tib" => "TB",
            _ => return None,
        };
        units::bytes(&format!("{number}{unit}"))
    })
}

/// Checks the values of `lag` and `mode`. Ignoring an invalid limit would send clients to a replica
/// with any lag.
///
/// # Errors
/// Returns a 400 response that names the valid values.
pub fn check(query: &Query) -> Result<(), Answer> {
    let text = match (parameter(query, "lag"), parameter(query, "mode")) {
        (Some(text), _) if lag(query).is_none() => {
            format!("lag must be a number of bytes or a size such as 16MB, not {text:?}")
        }
        (_, Some(mode)) if !["apply", "write"].contains(&mode) => {
            format!("mode must be apply or write, not {mode:?}")
        }
        _ => return Ok(()),
    };
    Err(Answer::new(400, text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lag_accepts_common_spellings_of_sizes_and_nothing_else() {
        let query = |text: &str| [("lag".to_owned(), text.to_owned())];
        for text in ["16MB", "16mb", "16 M", "16MiB", "16384KB", "16777216"] {
            assert_eq!((lag(&query(text)), check(&query(text))), (Some(16 << 20), Ok(())));
        }
        for text in ["10s", "MB", "16MBx", "1,5MB"] {
            assert!(check(&query(text)).is_err(), "{text}");
        }
    }
}
