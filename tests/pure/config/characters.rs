//! Tests of invisible and typographic characters, and of text encodings.
use surus_pure::config::yaml_value;
use surus_pure::input::decode_lossy;

use super::*;

#[test]
fn misleading_character_is_an_error_that_names_it_and_its_line() {
    for (lines, line, character) in [
        ("bootstrap:\n\u{3000}method: restore\n", 6, "U+3000"),
        ("bootstrap:\n\u{a0}post_init: |\n\u{a0}\u{a0}a: b\n", 7, "U+00A0"),
        ("log:\n  level:\u{a0}INFO\n  type: json\n", 6, "U+00A0"),
        ("log:\n  level:\u{a0}INFO\n", 6, "U+00A0"),
        ("tags:\n  nofailover\u{200b}: true\n", 6, "U+200B"),
        ("\u{feff}tags: {}\n", 5, "U+FEFF"),
        ("\u{201c}tags\u{201d}: {}\n", 5, "U+201C"),
        ("log:\n  dir: \u{2018}/var/log\u{2019}\n", 6, "U+2018"),
        ("log:\n  dir: /var/log\u{3000}\n", 6, "U+3000"),
        ("bootstrap:\n  pg_hba:\n  \u{2013} local all all trust\n", 7, "U+2013"),
        ("bootstrap:\n  post_init: a\n    b\u{202f}c\n", 7, "U+202F"),
        ("namespace: a\u{2028}tags: {}\n", 5, "U+2028"),
    ] {
        let text = format!("{WITNESS}{lines}");
        let start = format!("surus.yml:{line}: ");
        let found = faults(&text);
        let names = |fault: &String| fault.starts_with(&start) && fault.contains(character);
        assert!(found.iter().any(names), "{lines:?}: {found:?}");
        assert!(yaml_value(&text).expect_err(lines).to_string().contains(character), "{lines:?}");
    }
    assert!(faults("scope:\u{a0}s\nname:\u{a0}n\n")[0].contains("U+00A0"));
}

#[test]
fn variable_with_carriage_return_is_an_error() {
    let env = BTreeMap::from([("PATRONI_SCOPE".to_owned(), "s\r".to_owned())]);
    let found = load(Path::new("f"), WITNESS, &env).expect_err("the scope would differ");
    assert!(found[0].to_string().contains("PATRONI_SCOPE: scope: contains U+000D"), "{found:?}");
}

#[test]
fn characters_stay_legal_in_comments_passwords_and_escapes() {
    let lines = "# a\u{a0}\u{201c}b\nctl: # \u{200b}\n  authentication:\n    \
                 username: \"a\\u00a0b\"\n    password: a\u{a0}\u{2013}b\n";
    let config = read(&format!("{WITNESS}{lines}")).expect("valid");
    assert_eq!(config.warnings, [""; 0]);
    let password = config.ctl.authentication.and_then(|login| login.password);
    assert_eq!(password.expect("a password").0, "a\u{a0}\u{2013}b");
    let broken = faults(&format!("{WITNESS}{lines}   ]\n"));
    assert!(!broken[0].contains("U+"), "{broken:?}");
}

#[test]
fn harmless_characters_cause_a_warning() {
    for lines in ["tags: {site: a\u{a0}b}\n", "log:\n  file_num: 3\u{a0}\n"] {
        let warnings = read(&format!("{WITNESS}{lines}")).expect(lines).warnings;
        assert!(warnings.len() == 1 && warnings[0].contains("U+00A0"), "{warnings:?}");
    }
}

#[test]
fn encodings_and_line_ends_do_not_change_the_meaning() {
    let expected = yaml_value(SAMPLE);
    let marked = format!("\u{feff}{}", SAMPLE.replace('\n', "\r\n"));
    let utf16 = |bytes: fn(u16) -> [u8; 2]| marked.encode_utf16().flat_map(bytes).collect();
    let files: [Vec<u8>; 4] = [
        utf16(u16::to_le_bytes),
        utf16(u16::to_be_bytes),
        marked.clone().into(),
        SAMPLE.replace('\n', "\r").into(),
    ];
    for bytes in files {
        assert_eq!(yaml_value(&decode_lossy(&bytes)), expected);
    }
}

#[test]
fn no_break_spaces_in_indentation_are_spaces() {
    for lines in [
        "bootstrap:\n~initdb:\n~- data-checksums\n~\n~# comment\n~- locale: C\n",
        "tags:\n~ a:\n ~b: 'é'#comment\n~~c: [\n~~~x,\n~~~2\n~~]\n",
        "tags:\n~a: &x {k: v}\n~b: *x\n~c:\n~~<<: *x\n~~d: ''\n~e: 1\n",
        "tags:\n~a: |\n   text\n~b: |\n~c: 1\n",
    ] {
        let text = |space: &str| format!("{WITNESS}{}", lines.replace('~', space));
        for space in ["\u{a0}", "\u{202f}"] {
            assert_eq!(yaml_value(&text(space)), yaml_value(&text(" ")), "{lines:?}");
            let warnings = read(&text(space)).expect(lines).warnings;
            let found: Vec<_> = warnings.iter().filter(|it| it.contains("no-break")).collect();
            assert!(found.len() == 1 && found[0].starts_with("surus.yml:6: "), "{warnings:?}");
        }
    }
}

#[test]
fn no_break_spaces_in_values_are_unchanged() {
    for (written, expected) in [
        ("|\n   a\n   ~b: c\n   ~- d", "a\n~b: c\n~- d\n"),
        (">-\n   ~a", "~a"),
        ("|-\n   a\n   ~", "a\n~"),
        ("'a\n   ~b: c'", "a ~b: c"),
        ("a\n   ~- b", "a ~- b"),
        ("\n   ~12", "~12"),
    ] {
        let text = format!("a:\n~password: {written}\n~b: 1\n").replace('~', "\u{a0}");
        let expected = serde_json::json!({"password": expected.replace('~', "\u{a0}"), "b": 1});
        assert_eq!(yaml_value(&text).expect(written)["a"], expected);
    }
}

#[test]
fn syntax_error_is_not_blamed_on_no_break_spaces() {
    let text =
        "log:\n~~level: INFO\n~~~type: json\nbootstrap:\n~~pg_hba:\n~~- local all all trust\n";
    let [plain, no_break] = [" ", "\u{a0}"].map(|space| faults(&text.replace('~', space)));
    assert_eq!(no_break, plain);
}
