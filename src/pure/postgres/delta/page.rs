//! Compares and verifies the pages of a delta copy.
use sha2::{Digest, Sha256};

use super::files;
use super::wal_range::WalRange;
use crate::postgres::wal::lsn::Lsn;

/// The size of a page. Files of a server with another block size are compared by hash only.
pub const PAGE_BYTES: usize = 8192;
/// The size of the LSN at the start of a page.
pub const LSN_BYTES: usize = 8;
/// The size of a [`Token`].
pub const TOKEN_BYTES: usize = 16;

/// The offset of `pd_checksum` in the page header.
const CHECKSUM_AT: usize = 8;

type Page = [u8; PAGE_BYTES];

/// The value by which the source decides whether its page differs from the local one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Token {
    /// If true, `bytes` is the start of the page. Otherwise it is the start of the page's SHA-256.
    pub is_lsn: bool,
    pub bytes: [u8; TOKEN_BYTES],
}

/// A hash that no page has, so the source always sends its page.
const MISMATCH: Token = Token { is_lsn: false, bytes: [0; TOKEN_BYTES] };

/// The position of a page in a relation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Block {
    pub is_main_fork: bool,
    pub number: u32,
}

impl Block {
    /// Returns the block `pages` after this one.
    pub fn plus(self, pages: usize) -> Block {
        Block { number: self.number.wrapping_add(pages as u32), ..self }
    }
}

/// The page rules of one backup. The default value compares everything by hash.
#[derive(Clone, Copy, Debug, Default)]
pub struct PageRules {
    /// The LSN below which pages may be compared by LSN.
    pub bound: Option<Lsn>,
    /// The bound that a later attempt may use, even if this attempt's source is too far behind.
    pub later_bound: Option<Lsn>,
    /// The start of the backup. Recovery restores every page that is changed after it.
    pub start: Lsn,
    pub checksums: bool,
    /// The pages per segment file, or `None` if the server's pages do not have [`PAGE_BYTES`].
    pub blocks_per_segment: Option<u32>,
}

impl PageRules {
    /// Returns the block at `offset` in a file, or `None` if the file does not consist of pages.
    pub fn block(&self, path: &str, offset: u64) -> Option<Block> {
        let relation = files::relation(path)?;
        let number = relation.segment.wrapping_mul(self.blocks_per_segment?);
        let first = Block { is_main_fork: relation.is_main_fork, number };
        Some(first.plus((offset / PAGE_BYTES as u64) as usize))
    }

    /// Returns the token of a local page. The last page of a file may be incomplete.
    ///
    /// A page with a wrong checksum is always fetched, and thereby verified. The source may have the
    /// same damage, for example if a failed base backup has written the local page.
    pub fn token(&self, bytes: &[u8], block: Option<Block>) -> Token {
        if lsn_if_invalid(self, bytes, block).is_some() {
            return MISMATCH;
        }
        let is_lsn =
            as_page(bytes, block).is_some_and(|(page, block)| is_below(self.bound, page, block));
        let mut token = Token { is_lsn, bytes: [0; TOKEN_BYTES] };
        if is_lsn {
            token.bytes.copy_from_slice(&bytes[..TOKEN_BYTES]);
        } else {
            token.bytes.copy_from_slice(&Sha256::digest(bytes)[..TOKEN_BYTES]);
        }
        token
    }

    /// Returns true if a fetched page has a wrong checksum and is older than the backup, so that
    /// recovery will not replace the page.
    pub fn is_damaged(&self, bytes: &[u8], block: Option<Block>) -> bool {
        lsn_if_invalid(self, bytes, block).is_some_and(|lsn| lsn < self.start)
    }

    /// Returns true if a fetched page's LSN must be written after the rest of the page. A kill or a
    /// full disk can cut a write short, and the next attempt would accept the page by its LSN.
    pub fn must_write_lsn_last(&self, bytes: &[u8], block: Option<Block>) -> bool {
        !self.checksums
            && as_page(bytes, block)
                .is_some_and(|(page, block)| is_below(self.later_bound, page, block))
    }
}

/// Returns the LSN in the header of a page that has a wrong checksum, or `None` for other data.
/// Only a page that consists of zeros is valid without a checksum, as in `PageIsVerified`.
pub fn lsn_if_invalid(rules: &PageRules, bytes: &[u8], block: Option<Block>) -> Option<Lsn> {
    let (page, block) = as_page(bytes, block).filter(|_| rules.checksums)?;
    (page != &[0; PAGE_BYTES] && !has_valid_checksum(page, block)).then(|| lsn(page))
}

/// Returns true if a page with this LSN was changed during the backup. The backup's WAL then has an
/// image of the page. An LSN after the end of the backup can only come from a damaged header.
pub fn is_restored_by(wal: &WalRange, lsn: Lsn) -> bool {
    (wal.start..=wal.stop).contains(&lsn)
}

/// The visibility map and the free space map change without advancing their pages' LSNs. No WAL
/// record has set the LSN 0/0, or the LSN 0/1 that a GiST build leaves (`GistBuildLSN`).
fn is_below(bound: Option<Lsn>, page: &Page, block: Block) -> bool {
    let lsn = lsn(page);
    block.is_main_fork && lsn > Lsn(1) && bound.is_some_and(|bound| lsn < bound)
}

fn as_page(bytes: &[u8], block: Option<Block>) -> Option<(&Page, Block)> {
    bytes.try_into().ok().zip(block)
}

fn lsn(page: &Page) -> Lsn {
    let (words, _) = page.as_chunks::<4>();
    let half = |index: usize| u64::from(u32::from_ne_bytes(words[index]));
    Lsn(half(0) << 32 | half(1))
}

fn has_valid_checksum(page: &Page, block: Block) -> bool {
    page[CHECKSUM_AT..CHECKSUM_AT + 2] == checksum(page, block.number).to_ne_bytes()
}

/// The page checksum treats a page as rows of 32 words and keeps one sum for each column.
const COLUMNS: usize = 32;
const ROW_BYTES: usize = COLUMNS * 4;

/// The initial sums, which are part of PostgreSQL's on-disk format. Source: checksum_impl.h.
const INITIAL_SUMS: [u32; COLUMNS] = [
    0x5B1F36E9, 0xB8525960, 0x02AB50AA, 0x1DE66D2A, 0x79FF467A, 0x9BB9F8A3, 0x217E7CD2, 0x83E13D2C,
    0xF8D4474F, 0xE39EB970, 0x42C6AE16, 0x993216FA, 0x7B093B5D, 0x98DAFF3C, 0xF718902A, 0x0B1C9CDB,
    0xE58F764B, 0x187636BC, 0x5D7B3BB1, 0xE73DE7DE, 0x92BEC979, 0xCCA6C0B2, 0x304A0979, 0x85AA43D4,
    0x783125BB, 0x6CA8EAA2, 0xE407EAC6, 0x4B5CFC3E, 0x9FBF8C76, 0x15CA20BE, 0xF2CA9FD3, 0x959BD756,
];
const FNV_PRIME: u32 = 16_777_619;

/// Computes PostgreSQL's page checksum, in which the checksum field itself counts as zero.
fn checksum(page: &Page, block: u32) -> u16 {
    let (rows, _) = page.as_chunks::<ROW_BYTES>();
    let mut header = rows[0];
    header[CHECKSUM_AT..CHECKSUM_AT + 2].fill(0);
    let mut sums = INITIAL_SUMS;
    for rows in [&[header], &rows[1..], &[[0; ROW_BYTES]; 2]] {
        for row in rows {
            for (sum, word) in sums.iter_mut().zip(row.as_chunks::<4>().0) {
                let mixed = *sum ^ u32::from_ne_bytes(*word);
                *sum = mixed.wrapping_mul(FNV_PRIME) ^ (mixed >> 17);
            }
        }
    }
    (sums.iter().fold(block, |folded, sum| folded ^ sum) % 65_535 + 1) as u16
}

#[cfg(test)]
mod tests {
    use super::*;

    const MAIN: Option<Block> = Some(Block { is_main_fork: true, number: 7 });
    const RULES: PageRules = PageRules {
        bound: Some(Lsn(100)),
        later_bound: Some(Lsn(100)),
        start: Lsn(200),
        checksums: true,
        blocks_per_segment: Some(131_072),
    };

    fn page(lsn: u32) -> Page {
        let mut page = [1; PAGE_BYTES];
        page[..4].fill(0);
        page[4..8].copy_from_slice(&lsn.to_ne_bytes());
        let sum = checksum(&page, 7);
        page[CHECKSUM_AT..CHECKSUM_AT + 2].copy_from_slice(&sum.to_ne_bytes());
        page
    }

    fn torn(lsn: u32) -> Page {
        let mut page = page(lsn);
        page[4096..].fill(0);
        page
    }

    /// Spec: CPY-7.
    #[test]
    fn only_an_intact_old_page_of_the_main_fork_is_compared_by_lsn() {
        assert!(RULES.token(&page(99), MAIN).is_lsn);
        let map = Some(Block { is_main_fork: false, number: 7 });
        assert!(!RULES.token(&page(99), map).is_lsn);
        assert!(!RULES.token(&page(99), None).is_lsn);
        assert!(!RULES.token(&page(99), MAIN.map(|block| block.plus(1))).is_lsn);
        for bytes in [&page(100)[..], &page(0), &torn(99), &page(99)[..4096], &[1]] {
            assert!(!RULES.token(bytes, MAIN).is_lsn);
        }
        assert!(!PageRules { bound: None, ..RULES }.token(&page(99), MAIN).is_lsn);
    }

    /// Spec: CPY-12.
    #[test]
    fn wrong_checksum_is_damage_unless_recovery_replaces_the_page() {
        let mut without_header = page(199);
        without_header[..512].fill(0);
        assert!(RULES.is_damaged(&torn(199), MAIN) && RULES.is_damaged(&without_header, MAIN));
        for bytes in [page(199), torn(200), [0; PAGE_BYTES]] {
            assert!(!RULES.is_damaged(&bytes, MAIN));
        }
        assert!(!PageRules { checksums: false, ..RULES }.is_damaged(&torn(199), MAIN));
    }

    /// Spec: CPY-12.
    #[test]
    fn local_page_with_wrong_checksum_is_never_kept() {
        for lsn in [99, 199, 200] {
            assert_eq!(RULES.token(&torn(lsn), MAIN), MISMATCH);
            assert_ne!(RULES.token(&page(lsn), MAIN), MISMATCH);
            assert_ne!(PageRules { checksums: false, ..RULES }.token(&torn(lsn), MAIN), MISMATCH);
        }
        assert_ne!(RULES.token(&[0; PAGE_BYTES], MAIN), MISMATCH);
    }

    /// Spec: CPY-12.
    #[test]
    fn recovery_restores_only_pages_changed_during_backup() {
        let wal = WalRange { timeline: 1, start: Lsn(200), stop: Lsn(300), segment_bytes: 1 << 24 };
        let restored = [199, 200, 300, 301].map(|lsn| is_restored_by(&wal, Lsn(lsn)));
        assert_eq!(restored, [false, true, true, false]);
    }

    /// Spec: CPY-10.
    #[test]
    fn lsn_is_written_last_if_a_torn_page_would_be_accepted() {
        for (checksums, lsn) in [(true, 99), (false, 99), (false, 100)] {
            let rules = PageRules { checksums, ..RULES };
            let is_accepted = rules.token(&torn(lsn), MAIN).is_lsn;
            let earlier = PageRules { bound: None, ..rules };
            assert_eq!(earlier.must_write_lsn_last(&page(lsn), MAIN), is_accepted);
        }
    }

    #[test]
    fn block_number_counts_earlier_segments() {
        let block = RULES.block("base/5/16384.2", 3 * 8192);
        assert_eq!(block, Some(Block { is_main_fork: true, number: 262_147 }));
        assert_eq!(PageRules::default().block("base/5/16384", 0), None);
    }
}
