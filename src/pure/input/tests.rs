//! Tests the decoding of text as editors, PowerShell and web pages produce it.
use super::*;

fn utf16(text: &str) -> [Vec<u8>; 2] {
    [u16::to_le_bytes, u16::to_be_bytes].map(|unit| text.encode_utf16().flat_map(unit).collect())
}

#[test]
fn byte_order_marks_and_utf16_are_decoded() {
    let text = "{\"city\": \"Zürich 😀 \u{fffd}\"}\r\n";
    let marked = format!("\u{feff}{text}");
    for bytes in utf16(&marked).into_iter().chain([text.into(), marked.into_bytes()]) {
        assert_eq!(decode_json(&bytes), Ok(text.to_owned()), "{bytes:?}");
        assert_eq!(decode_lossy(&bytes), text, "{bytes:?}");
    }
}

#[test]
fn utf16_without_byte_order_mark_is_named() {
    for bytes in ["{\"a\": 1}", "{\"city\": \"Zürich\"}"].into_iter().flat_map(utf16) {
        let error = decode_json(&bytes).expect_err("the encoding is not guessed");
        assert!(error.says("UTF-16 without a byte order mark"), "{error}");
    }
}

#[test]
fn invalid_encoding_is_reported_with_its_line() {
    let error = |bytes: &[u8]| decode(bytes).expect_err("the text is invalid");
    assert!(error(b"a\nZ\xfcrich").says("line 2 is not valid UTF-8"));
    assert!(error(b"\xff\xfea\0\n\0b").says("line 2 is not valid UTF-16"));
}

#[test]
fn invisible_character_between_json_tokens_is_named() {
    let error = |text: &str| decode_json(text.as_bytes()).expect_err("the text is refused");
    assert!(error("{\n\u{a0}\"a\": 1}").says("line 2 contains a no-break space (U+00A0)"));
    assert!(error("{\"a\":\u{200b}1}").says("line 1 contains a zero-width space"));
    let quoted = "{\"a\\\"\u{a0}\": 1}";
    assert_eq!(decode_json(quoted.as_bytes()), Ok(quoted.to_owned()));
}

#[test]
fn duplicate_key_and_typographic_quote_are_reported_with_their_line() {
    let error = |text: &str| decode_json(text.as_bytes()).expect_err("the text is refused");
    assert!(error("{\"a\": {\"b\": 1},\n\"a\": 2}").says("line 2: duplicate key \"a\""));
    assert!(error("{\n“a”: 1}").says("line 2: “ is a typographic"));
    let distinct = r#"{"a": {"a": "a", "b": "“:"}, "b": [{"a": 1}, {"a": 1}]}"#;
    assert_eq!(decode_json(distinct.as_bytes()), Ok(distinct.to_owned()));
}

#[test]
fn first_invisible_character_is_named() {
    assert_eq!(first_invisible("a\u{a0}b\r").as_deref(), Some("a no-break space (U+00A0)"));
    assert_eq!(first_invisible("東京 a\tb\n"), None);
}

#[test]
fn json_with_too_many_values_is_rejected() {
    for (item, count) in [("0,", 4_000_000), ("[],", 1_200_000), ("{\"a\":0},", 800_000)] {
        let text = format!("{{\"machines\": [{}0]}}", item.repeat(count));
        assert!(decode_json(text.as_bytes()).is_err_and(|it| it.says("too many JSON values")));
    }
}
