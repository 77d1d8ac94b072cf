use super::*;
use serde_json::json;

fn read(text: &str) -> (Node, Vec<Fault>) {
    let report = Report::default();
    let node = parse(&Arc::from("f.yml"), text, &report).expect("valid YAML");
    (node, report.finish().1)
}

#[test]
fn every_value_records_its_line() {
    let (node, _) = read("a: 1\nb:\n  c:\n    - x\n    - y\n  d: {e: 2}\n");
    let b = node.get("b").expect("b");
    assert_eq!(b.place.line, Some(2));
    assert_eq!(b.get("c").expect("c").place.line, Some(3));
    let Kind::List(items) = &b.get("c").expect("c").kind else { panic!("c is a list") };
    assert_eq!(items[1].place.line, Some(5));
    assert_eq!(b.get("d").and_then(|d| d.get("e")).expect("e").place.line, Some(6));
}

#[test]
fn utf16_without_byte_order_mark_is_named() {
    for unit in [u16::to_le_bytes, u16::to_be_bytes] {
        let bytes: Vec<u8> = "scope: s\nname: n\n".encode_utf16().flat_map(unit).collect();
        let text = crate::input::decode_lossy(&bytes);
        let faults = crate::config::load("f".as_ref(), &text, &Default::default());
        let faults = format!("{:?}", faults.expect_err("the file is refused"));
        assert!(faults.contains("as in UTF-16 text"), "{faults}");
    }
}

#[test]
fn scalars_follow_yaml_1_1() {
    let (node, _) = read("a: on\nb: 'on'\nc: 0755\nd: 1.5\ne: ~\nf: 10.0.0.1:5432\n1: x\n");
    let expected = json!({"a": true, "b": "on", "c": "0755", "d": 1.5, "e": null,
        "f": "10.0.0.1:5432", "1": "x"});
    assert_eq!(node.value(), expected);
}

#[test]
fn strings_resembling_other_types_stay_strings() {
    let (node, _) = read("é: x\na: n\nb: 1e3\nc: 1.5e3\nd: 1.5e+3\ne: 0o17\nf: {g: Y, h: off}\n");
    let expected = json!({"é": "x", "a": "n", "b": "1e3", "c": "1.5e3", "d": 1500.0, "e": "0o17",
        "f": {"g": "Y", "h": false}});
    assert_eq!(node.value(), expected);
}

/// Otherwise the node would silently run with no password or a wrong one (patroni/patroni#2253).
#[test]
fn string_misparsed_by_yaml_is_reported() {
    let reported = |text: &str| {
        let report = Report::default();
        parse(&Arc::from("f"), text, &report).expect("YAML");
        let (faults, warnings) = report.finish();
        [faults, warnings].map(|all| all.iter().map(|it| it.key.clone()).collect::<Vec<_>>())
    };
    let (none, named) = (Vec::<String>::new, || vec![String::from("a.password")]);
    assert_eq!(reported("a:\n  password: !qwe123\n"), [named(), none()]);
    assert_eq!(reported("a: {user: b, password: !qwe x}\n"), [named(), none()]);
    assert_eq!(reported("a: {password: '!qwe123', b: !!str 1, c: x!, d: [1]}\n"), [none(), none()]);
    assert_eq!(reported("a: {password: gr\u{fffd}n}\n"), [none(), named()]);
    for altered in ["1.10", "123_456", "0x1F"] {
        let text = format!("a: {{password: {altered}}}\n");
        assert_eq!(reported(&text), [none(), named()], "{altered}");
    }
    assert_eq!(reported("a: {password: 110, name: '1.10', ratio: 0.90}\n"), [none(), none()]);
}

/// A hexadecimal password can look like such a number, and an error message would reveal it.
#[test]
fn overflowing_number_stays_a_string() {
    let (node, warnings) = read("a: {password: 12e345}\nb: -9e8765432\nc: .inf\nd: [.nan]\n");
    let expected = json!({"a": {"password": "12e345"}, "b": "-9e8765432", "c": ".inf",
        "d": [".nan"]});
    assert_eq!((node.value(), warnings), (expected, vec![]));
}

/// Otherwise the node would silently run with an empty or truncated password.
#[test]
fn password_parsed_as_comment_is_reported() {
    for cut in ["#qwe123", "&qwe123", "two words #3"] {
        let (_, warnings) = read(&format!("a:\n  password: {cut}\n  b: 1\n"));
        let reported = warnings.first().expect(cut).to_string();
        assert!(reported.starts_with("f.yml:2: a.password: is truncated or empty"), "{reported}");
        assert!(!reported.contains("qwe"), "{reported}");
    }
    for whole in ["x # it is", "'#qwe123'", "a#b", "", "'x' #it", "&p 12"] {
        let others = "password_file: #/run/x\npassword_encryption: md5 #old\nport: #5\n";
        let text = format!("password: {whole}\n{others}");
        assert!(read(&text).1.is_empty(), "{whole}");
    }
}

#[test]
fn last_duplicate_key_wins_and_is_reported() {
    let (node, warnings) = read("a:\n  b: 1\n  b: 2\n");
    assert_eq!(node.value(), json!({"a": {"b": 2}}));
    assert_eq!((warnings[0].key.as_str(), warnings[0].line), ("a.b", Some(3)));
}

/// Otherwise `edit-config` would drop a whole section of the operator's file without a message.
#[test]
fn duplicate_key_in_typed_value_is_refused() {
    let error = value("a: {b: 1}\na: {c: 2}\n").expect_err("the first `a` would be lost");
    assert!(error.to_string().starts_with("YAML:2: a: is a duplicate key"), "{error}");
}

#[test]
fn anchors_and_merge_keys_work() {
    let (node, _) = read("x: &a {k: 1}\ny:\n  <<: *a\n  l: 2\nz: *a\n");
    assert_eq!(node.value()["y"], json!({"l": 2, "k": 1}));
    assert_eq!(node.value()["z"], json!({"k": 1}));
}

#[test]
fn invalid_yaml_error_has_line_number() {
    let report = Report::default();
    let fault = parse(&Arc::from("f.yml"), "a: 1\nb: [1\nc: 2\n", &report).unwrap_err();
    assert!(fault.line.is_some_and(|l| l >= 2), "{fault}");
}

#[test]
fn parser_errors_omit_advice_for_programmers() {
    let two = parse(&Arc::from("f.yml"), "a: 1\n---\nb: 2\n", &Report::default()).unwrap_err();
    let two = two.to_string();
    assert!(two.contains("documents") && !two.contains("from_str"), "{two}");
    assert_eq!(value(" \n"), Ok(Value::Null));
}

/// Any of these can be a password.
#[test]
fn digits_that_are_no_number_in_range_stay_as_written() {
    let long = "123456789012345678901234567890";
    for written in [long, &format!("-{long}"), &long.repeat(2), "0x1234567890abcdef12", "0Xab"] {
        assert_eq!(value(written), Ok(Value::from(written)));
    }
}
