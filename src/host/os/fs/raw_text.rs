//! Converts a file in any encoding to a string and back, without changing a byte.
//!
//! PostgreSQL's text files have no declared encoding. Each byte that is invalid in UTF-8 is
//! represented by one of the last 128 code points of Unicode, which are not assigned to any script.
use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;

/// A byte from 0x80 to 0xFF is represented by this code point plus its value.
const BASE: u32 = 0x10_FF00;

fn escaped(bytes: &[u8]) -> impl Iterator<Item = char> {
    bytes.iter().filter_map(|byte| char::from_u32(BASE + u32::from(*byte)))
}

fn escaped_byte(character: char) -> Option<u8> {
    u8::try_from(u32::from(character).checked_sub(BASE)?).ok().filter(|byte| !byte.is_ascii())
}

/// Returns the text that [`encode`] converts to `bytes`.
pub(crate) fn decode(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        for character in chunk.valid().chars() {
            match escaped_byte(character) {
                Some(_) => text.extend(escaped(character.encode_utf8(&mut [0; 4]).as_bytes())),
                None => text.push(character),
            }
        }
        text.extend(escaped(chunk.invalid()));
    }
    text
}

/// Returns `text` in UTF-8, with the original bytes wherever [`decode`] has replaced them.
pub(crate) fn encode(text: &str) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(text.len());
    for character in text.chars() {
        match escaped_byte(character) {
            Some(byte) => bytes.push(byte),
            None => bytes.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes()),
        }
    }
    bytes
}

/// Like [`encode`], for a file name that a file contains.
pub(crate) fn file_name(text: &str) -> OsString {
    OsString::from_vec(encode(text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_bytes_survive_conversion() {
        for [first, second] in (0..=u16::MAX).map(u16::to_be_bytes) {
            // The prefix is that of the code points that represent bytes.
            let bytes = [first, second, b' ', 0xF4, 0x8F, first, second];
            assert_eq!(encode(&decode(&bytes)), bytes);
        }
        assert_eq!(decode("gr\u{fc}n".as_bytes()), "gr\u{fc}n");
    }
}
