//! Divides the files of a delta copy into units of work. Each unit costs one SQL statement.
use super::files::File;

/// The most data that the source reads at once. Larger buffers would not fit in the CPU's cache.
pub const PIECE_BYTES: u64 = 256 << 10;
/// The size at which a unit is complete.
pub const UNIT_BYTES: u64 = 4 << 20;
/// The number of pieces at which a unit of small files is complete.
const UNIT_PIECES: usize = 512;

/// A range of one file. An empty file has one empty piece.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Piece {
    /// The file's index in the list.
    pub file: usize,
    pub offset: u64,
    pub length: u64,
    pub is_last: bool,
}

/// The start of the next unit in a list of files.
#[derive(Debug, Default)]
pub struct Cursor {
    file: usize,
    offset: u64,
}

impl Cursor {
    /// Returns the next unit of about `unit_bytes`, which is empty at the end of the list.
    pub fn next_unit(&mut self, files: &[File], unit_bytes: u64) -> Vec<Piece> {
        let (mut unit, mut bytes) = (Vec::new(), 0);
        while let Some(file) = files.get(self.file) {
            let length = (file.size - self.offset).min(PIECE_BYTES);
            let is_last = self.offset + length == file.size;
            unit.push(Piece { file: self.file, offset: self.offset, length, is_last });
            self.offset += length;
            if is_last {
                *self = Cursor { file: self.file + 1, offset: 0 };
            }
            bytes += length;
            if bytes >= unit_bytes || unit.len() == UNIT_PIECES {
                break;
            }
        }
        unit
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn units(sizes: &[u64]) -> Vec<Vec<Piece>> {
        let files: Vec<File> =
            sizes.iter().map(|&size| File { path: "x".into(), size, local_size: 0 }).collect();
        let mut cursor = Cursor::default();
        let next = || Some(cursor.next_unit(&files, UNIT_BYTES)).filter(|unit| !unit.is_empty());
        std::iter::from_fn(next).collect()
    }

    #[test]
    fn pieces_cover_every_file_exactly_once() {
        let sizes = [9 << 20, PIECE_BYTES + 1, PIECE_BYTES, 1, 0];
        let pieces = units(&sizes).concat();
        for (index, size) in sizes.into_iter().enumerate() {
            let mut end = None;
            for piece in pieces.iter().filter(|piece| piece.file == index) {
                assert_eq!(piece.offset, end.unwrap_or(0));
                end = Some(piece.offset + piece.length);
                assert_eq!(piece.is_last, end == Some(size));
            }
            assert_eq!(end, Some(size));
        }
    }

    /// Spec: CPY-6.
    #[test]
    fn small_files_share_a_statement() {
        assert_eq!(units(&[1 << 30]).len(), 256);
        assert_eq!(units(&vec![8192; 100_000]).len(), 196);
    }
}
