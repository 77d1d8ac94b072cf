use super::*;
use crate::config::Secret;
use proptest::prelude::*;

/// The keywords by which libpq detects a dead peer.
const LIMITS: &str = "connect_timeout=10 keepalives_idle=4 keepalives_interval=2 \
                      keepalives_count=3 tcp_user_timeout=10000";

fn user(name: &str, password: &str, options: &[(&str, &str)]) -> PgUser {
    PgUser {
        username: name.into(),
        password: Some(Secret(password.into())),
        options: options.iter().map(|(k, v)| (k.to_string(), v.to_string())).collect(),
    }
}

fn address(host: &str) -> HostPort {
    HostPort { host: host.into(), port: 5432 }
}

#[test]
fn primary_conninfo_has_patroni_key_order_and_no_password() {
    let user = user("replicator", "geheim", &[("sslcert", "/a b")]);
    let mut conninfo = PrimaryConninfo {
        upstream: &address("10.0.0.1"),
        user: &user,
        database: "postgres",
        passfile: Some("/tmp/pgpass"),
        application_name: "pg 1",
        version: Version(150_018),
    };
    let expected = "dbname=postgres user=replicator passfile=/tmp/pgpass host=10.0.0.1 \
                        port=5432 sslmode=prefer sslcert=/a\\ b application_name=pg\\ 1 \
                        gssencmode=prefer channel_binding=prefer";
    assert_eq!(conninfo.text(), format!("{expected} {LIMITS}"));
    conninfo.version = Version(120_000);
    assert!(!conninfo.text().contains("channel_binding"));
    assert!(!conninfo.text().contains("target_session_attrs"));
}

#[test]
fn primary_conninfo_with_system_roots_verifies_the_server() {
    let conninfo = PrimaryConninfo {
        upstream: &address("h"),
        user: &user("r", "p", &[("sslrootcert", "system")]),
        database: "postgres",
        passfile: None,
        application_name: "n1",
        version: Version(160_000),
    };
    assert!(conninfo.text().contains(" sslmode=verify-full "), "{}", conninfo.text());
}

/// Spec: SC-4, EX-98.
#[test]
fn primary_conninfo_with_several_hosts_selects_primary() {
    let upstream = address("a,b");
    let conninfo = PrimaryConninfo {
        upstream: &upstream,
        user: &user("r", "p", &[]),
        database: "postgres",
        passfile: None,
        application_name: "n1",
        version: Version(150_018),
    };
    let text = conninfo.text();
    assert!(text.contains("host=a,b ") && text.contains("target_session_attrs=read-write"));
    assert!(text.contains("application_name=n1"), "{text}");
}

/// Spec: M-13, M-14.
#[test]
fn user_conninfo_keywords_depend_on_server_version() {
    let user = user(
        "u",
        "p",
        &[("sslmode", "require"), ("channel_binding", "require"), ("sslpassword", "x")],
    );
    let text = user_conninfo(&user, &address("h"), None, Version(120_000));
    assert_eq!(text, format!("user=u host=h port=5432 {LIMITS} sslmode=require"));
    let text = user_conninfo(&user, &address("h"), None, Version(180_000));
    let known = format!("user=u host=h port=5432 {LIMITS} sslmode=require channel_binding=require");
    assert_eq!(text, known, "command-line arguments are visible to every OS user");
}

/// Spec: M-15, EX-77.
#[test]
fn password_file_has_one_line_per_host() {
    let user = user("u", "a:b\\c", &[]);
    assert_eq!(pgpass(&user, &address("a,b")), "a:5432:*:u:a\\:b\\\\c\nb:5432:*:u:a\\:b\\\\c\n");
    let socket = pgpass(&user, &address("/run"));
    assert_eq!(socket, "/run:5432:*:u:a\\:b\\\\c\nlocalhost:5432:*:u:a\\:b\\\\c\n");
}

#[test]
fn parse_conninfo_handles_libpq_quoting() {
    let pairs = parse_conninfo("a = 'x y\\'z'  b=c\\ d").expect("valid");
    assert_eq!(pairs, [("a".into(), "x y'z".into()), ("b".into(), "c d".into())]);
    for wrong in ["a", "a='x", "a b=c", "=x"] {
        assert!(parse_conninfo(wrong).is_err(), "{wrong}");
    }
}

/// Splits a line of the password file as libpq does.
fn fields(line: &str) -> Vec<String> {
    let (mut fields, mut escaped) = (vec![String::new()], false);
    for c in line.chars() {
        match c {
            c if escaped => {
                fields.last_mut().expect("one").push(c);
                escaped = false;
            }
            '\\' => escaped = true,
            ':' => fields.push(String::new()),
            c => fields.last_mut().expect("one").push(c),
        }
    }
    fields
}

proptest! {
    #[test]
    fn conninfo_round_trips(values in prop::collection::vec("\\PC{1,12}|[ '\\\\\t]{1,4}", 1..5)) {
        let keys = ["host", "user", "dbname", "port", "passfile"];
        let pairs: Vec<_> = keys.into_iter().zip(values.iter().map(String::as_str)).collect();
        let read = parse_conninfo(&conninfo(pairs.clone())).expect("the generated string parses");
        let read: Vec<_> = read.iter().map(|(k, v)| (k.as_str(), v.as_str())).collect();
        prop_assert_eq!(read, pairs);
    }

    #[test]
    fn password_file_lines_round_trip(name in "[^\\n\\r]{1,10}", password in "[^\\n\\r]{0,10}") {
        let text = pgpass(&user(&name, &password, &[]), &address("h"));
        let line = text.strip_suffix('\n').expect("a line");
        prop_assert_eq!(fields(line), ["h", "5432", "*", &name, &password]);
    }

    #[test]
    fn parsing_never_panics(text in "\\PC*") {
        let _ = parse_conninfo(&text);
    }
}

/// An older libpq rejects the entire connection string if it contains an unknown keyword.
#[test]
fn keywords_unknown_to_libpq_are_omitted() {
    let address = HostPort { host: "h".into(), port: 1 };
    let known =
        [("gssencmode", 12), ("channel_binding", 13), ("sslcrldir", 14), ("sslnegotiation", 17)];
    for (keyword, since) in known {
        let options = vec![(keyword.to_owned(), String::from("x"))];
        let user = PgUser { username: "u".into(), password: None, options };
        let text = |major| user_conninfo(&user, &address, None, Version::major_release(major));
        assert!(text(since).contains(keyword) && !text(since - 1).contains(keyword));
    }
}

#[test]
fn primary_conninfo_is_converted_to_the_text_of_patroni() {
    let user = user("rep", "geheim", &[("sslrootcert", "/c a"), ("sslcert", "/crt")]);
    let (upstream, version) = (&address("a,b"), Version(170_002));
    let (database, passfile, application_name) = ("postgres", Some("/pgpass"), "pg1");
    let own =
        PrimaryConninfo { upstream, user: &user, database, passfile, application_name, version };
    let expected = "dbname=postgres user=rep passfile=/pgpass host=a,b port=5432 sslmode=prefer \
                    sslcert=/crt sslrootcert=/c\\ a application_name=pg1 gssencmode=prefer \
                    channel_binding=prefer target_session_attrs=read-write sslnegotiation=postgres";
    assert_eq!(as_written_by_patroni(&own.text(), version).as_deref(), Some(expected));
    assert_eq!(as_written_by_patroni("port=1 host=by-hand", version), None);
}
