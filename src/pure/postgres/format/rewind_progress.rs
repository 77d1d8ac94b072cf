//! Parses the output of `pg_rewind --progress`.
use super::basebackup_progress::Progress;

/// Parses a progress line such as `  2345/34567 kB (6%) copied`.
pub fn parse(line: &str) -> Option<Progress> {
    let (done, total) = line.split_once(" kB (")?.0.split_once('/')?;
    let bytes = |text: &str| Some(text.trim().parse::<u64>().ok()?.saturating_mul(1024));
    Some(Progress { bytes_done: bytes(done)?, bytes_total: bytes(total)?, ..Progress::default() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_progress_lines_are_parsed() {
        let amounts = |line| parse(line).map(|it| (it.bytes_done >> 10, it.bytes_total >> 10));
        assert_eq!(amounts(" 2345/34567 kB (6%) copied"), Some((2345, 34567)));
        assert_eq!(amounts("pg_rewind: need to copy 33 MB (total source size is 55 MB)"), None);
    }
}
