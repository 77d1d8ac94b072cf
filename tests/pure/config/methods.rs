//! Tests of the `bootstrap` section and of the bootstrap and replica creation methods.
use serde_json::json;
use surus_pure::config::CreateMethod;

use super::*;

/// Spec: B-1, B-11, B-13, B-19, EX-1, EX-4, I-16.
#[test]
fn named_bootstrap_method_is_validated() {
    let base = format!("{WITNESS}bootstrap:\n  method: pitr\n");
    assert!(faults(&base)[0].starts_with("surus.yml:6: bootstrap.method: refers to the section"));
    let no_command = format!("{base}  pitr:\n    scope: x\n");
    assert!(faults(&no_command)[0].starts_with("surus.yml:7: bootstrap.pitr.command: is missing"));
    let complete = format!(
        "{base}  pitr:\n    command: restore -x 'a b'\n    keep: [1, 2]\n    datadir: /x\n    \
         recovery_conf: {{recovery_target_time: '2026-01-01'}}\n"
    );
    let config = read(&complete).expect("valid");
    let bootstrap = config.bootstrap.expect("bootstrap");
    let method = bootstrap.custom("pitr").expect("a method").clone();
    assert_eq!((bootstrap.dcs, method.name.as_str()), (json!({}), "pitr"));
    assert_eq!(method.extra, [("keep".into(), "[1, 2]".into())]);
    assert_eq!(method.recovery_conf.expect("given")["recovery_target_time"], "2026-01-01");
    let null = format!("{base}  pitr:\n    command: c\n    recovery_conf:\n");
    assert!(faults(&null)[0].contains("bootstrap.pitr.recovery_conf: is empty"), "{null}");
}

/// Flags follow Python's truthiness, so the string "false" is true. Recovery target settings that
/// cannot produce a new cluster are rejected before anything is restored.
/// Spec: B-13, B-18.
#[test]
fn method_flags_and_targets_are_parsed_like_patroni() {
    let file = |rest: &str| {
        format!("{WITNESS}bootstrap:\n  method: pitr\n  pitr:\n    command: c\n{rest}")
    };
    let config = read(&file("    no_params: 'false'\n    n: null\n    t: true\n")).expect("valid");
    let bootstrap = config.bootstrap.expect("bootstrap");
    let method = bootstrap.custom("pitr").expect("a method");
    assert!(method.no_params, "a non-empty string is true");
    let extra: Vec<String> = method.extra.iter().map(|(k, v)| format!("{k}={v}")).collect();
    assert_eq!(extra, ["n=None", "t=True"]);
    let conf = |text: &str| file(&format!("    recovery_conf: {{{text}}}\n"));
    let stops = faults(&conf("recovery_target_name: x, recovery_target_action: shutdown"));
    assert!(stops[0].contains("which would leave no running cluster"), "{stops:?}");
    let two = faults(&conf("recovery_target_name: x, recovery_target_xid: 7"));
    assert!(two[0].contains("accepts only one recovery target"), "{two:?}");
    assert!(read(&conf("pause_at_recovery_target: false, recovery_target_name: x")).is_ok());
}

/// A section that is not a map is reported before any data is copied.
/// Spec: M-7.
#[test]
fn replica_method_section_must_be_a_map() {
    for section in ["[command, x]", "restore.sh", "5"] {
        let text = SAMPLE.replace("    - pgbackrest\n", "    - odd\n");
        let text = text
            .replace("  listen: 10.0.0.10,", &format!("  odd: {section}\n  listen: 10.0.0.10,"));
        let found = faults(&text);
        assert_eq!(found.len(), 1, "{section}: {found:?}");
        assert!(found[0].contains("postgresql.odd: must be a map"), "{found:?}");
    }
}

/// Spec: D-5, EX-35.
#[test]
fn bootstrap_users_warns_and_empty_password_is_none() {
    let text = format!("{WITNESS}bootstrap:\n  users: {{a: {{password: x}}}}\n");
    let config = read(&text).expect("valid");
    let warned = config.warnings.iter().any(|w| w.to_string().contains("use post_bootstrap"));
    assert!(warned, "{:?}", config.warnings);
    let empty = SAMPLE.replace("password: super-geheim", "password: ''");
    let config = read(&empty).expect("valid").postgresql.expect("a section");
    assert_eq!(config.superuser.password, None);
}

/// The ordered `methods` list is a Surus extension. initdb is used only if it is listed.
#[test]
fn bootstrap_methods_keep_configured_order() {
    let file = |list: &str| {
        format!(
            "{WITNESS}bootstrap:\n  methods: {list}\n  method_timeout: 7\n  \
             one: {{command: a}}\n  two: {{command: b}}\n"
        )
    };
    let config = read(&file("[two, one, initdb]")).expect("valid").bootstrap.expect("bootstrap");
    let names: Vec<&str> = config.methods.iter().map(CreateMethod::name).collect();
    assert_eq!(names, ["two", "one", "initdb"]);
    assert_eq!(config.method_timeout_s, Some(7));
    assert!(faults(&file("[three]"))[0].contains("refers to the section bootstrap.three"));
    assert!(faults(&file("[one, one]"))[0].contains("twice"));
    assert!(faults(&file("[]"))[0].contains("is empty"));
    let both = format!("{}  method: one\n", file("[one]"));
    assert!(faults(&both)[0].contains("keep only one of them"));
}

/// Spec: B-4, EX-2.
#[test]
fn forbidden_option_error_names_key_and_option() {
    let found = faults(&changed("- data-checksums", "    - pgdata=/x"));
    assert_eq!(found.len(), 1, "{found:#?}");
    assert!(found[0].contains("bootstrap.initdb") && found[0].contains("`pgdata`"), "{found:?}");
    // Patroni passes over such an option of pg_basebackup.
    let config = read(&changed("progress: true", "    format: tar")).expect("valid");
    let names = |it: &String| it.contains("postgresql.basebackup") && it.contains("`format`");
    assert!(config.warnings.iter().any(names), "{:?}", config.warnings);
    assert_eq!(config.postgresql.expect("a section").basebackup.len(), 1);
}
