//! Tests the decoding of text as editors, PowerShell and web pages produce it.
use super::*;

#[test]
fn byte_order_marks_and_utf16_are_decoded() {
    let text = "{\"city\": \"Zürich 😀\"}\r\n";
    for marked in [text.to_owned(), format!("\u{feff}{text}")] {
        let little: Vec<u8> = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let big: Vec<u8> = marked.encode_utf16().flat_map(u16::to_be_bytes).collect();
        for bytes in [marked.into_bytes(), little, big] {
            assert_eq!(decode_json(&bytes), Ok(text.to_owned()), "{bytes:?}");
        }
    }
}

#[test]
fn invalid_encoding_is_reported_with_its_line() {
    let error = |bytes: &[u8]| decode(bytes).expect_err("the text is invalid");
    assert!(error(b"a\nZ\xfcrich").says("line 2 is not valid UTF-8"));
    assert!(error(b"\xff\xfea\0\n\0b").says("line 2 is not valid UTF-16"));
}

#[test]
fn invisible_characters_are_replaced_only_between_json_tokens() {
    let json = decode_json("{\n\u{a0}\"a\\\"\u{a0}\":\u{200b}1}".as_bytes());
    assert_eq!(json, Ok("{\n \"a\\\"\u{a0}\": 1}".to_owned()));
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
