use std::time::Duration;

use super::*;
use surus_pure::cluster::state::{ClusterState, Member};
use surus_pure::config::load;

#[path = "../../../../tests/common/authority.rs"]
mod authority;

use authority::{Authority, KEY_TYPES, Pair};

const SESSION: Option<[u8; 32]> = Some([5; 32]);
const DAY: Duration = Duration::from_secs(24 * 3600);

/// Returns the configuration of node n1 in cluster s with this certificate.
fn config(Pair { certfile, keyfile }: &Pair, more: &str) -> Config {
    let text = format!(
        "scope: s\nname: n1\nrestapi: {{listen: '127.0.0.1:8008'}}\nraft:\n  data_dir: /r\n  \
         self_addr: 127.0.0.1:2380\n  tls: {{certfile: '{}', keyfile: '{}'{more}}}\n",
        certfile.display(),
        keyfile.display()
    );
    load("f".as_ref(), &text, &Default::default()).expect("the configuration is valid")
}

fn cafile_setting(authority: &Authority) -> String {
    format!(", cafile: '{}'", authority.cafile().display())
}

fn hello(id: u64, name: &str) -> Hello {
    Hello::new("service/s", id, name, "")
}

/// Spec: SEC-18.
#[test]
fn certificate_proof_is_bound_to_key_and_session() {
    let dir = tempfile::tempdir().expect("a directory");
    let ours = Authority::new(dir.path(), "ours");
    let mut before: Option<Proof> = None;
    for (number, kind) in KEY_TYPES.into_iter().enumerate() {
        let pair = ours.sign(&format!("k{number}"), "URI:surus:s/n1", kind);
        let pki = Pki::of(&config(&pair, &cafile_setting(&ours))).expect(kind);
        let proof =
            pki.prove(End::Dialled, SESSION).expect(kind).expect("the node has a certificate");
        let shown = Certificate::proved(&proof, End::Dialled, SESSION).expect(kind);
        assert_eq!(pki.check(&KnownKeys::default(), &hello(1, "n1"), Some(&shown)), Ok(()));
        for (end, binding) in
            [(End::Accepted, SESSION), (End::Dialled, Some([6; 32])), (End::Dialled, None)]
        {
            let error = Certificate::proved(&proof, end, binding).expect_err(kind);
            assert!(error.says("could not prove possession of its certificate's key"), "{error}");
        }
        let own: Proof = serde_json::from_slice(&proof).expect("the proof parses");
        if let Some(Proof { chain, .. }) = before {
            let stolen = Proof { chain, signature: own.signature.clone() };
            let stolen = serde_json::to_vec(&stolen).expect("serialization succeeds");
            assert!(Certificate::proved(&stolen, End::Dialled, SESSION).is_err(), "{kind}");
        }
        before = Some(own);
    }
    assert!(Pki::default().prove(End::Dialled, SESSION).is_ok_and(|proof| proof.is_none()));
}

/// Spec: SEC-18.
#[test]
fn certificate_must_identify_the_member() {
    let dir = tempfile::tempdir().expect("a directory");
    let (ours, foreign) =
        (Authority::new(dir.path(), "ours"), Authority::new(dir.path(), "foreign"));
    let own = ours.sign("own", "URI:surus:s/n1", KEY_TYPES[0]);
    let pki = Pki::of(&config(&own, &cafile_setting(&ours))).expect("the files are valid");
    let shown = |authority: &Authority, names: &str| {
        let pair = authority.sign("other", names, KEY_TYPES[0]);
        let files = Files {
            section: "raft.tls",
            certfile: &pair.certfile,
            keyfile: &pair.keyfile,
            password: None,
        };
        let chain = files.read(&default_provider()).expect("a pair").cert;
        Certificate { chain, presented_at: UnixTime::now() }
    };
    let validate = |name: &str, shown: Option<&Certificate>| {
        pki.check(&KnownKeys::default(), &hello(2, name), shown).map_err(String::from)
    };
    let good = shown(&ours, "DNS:pg2,URI:surus:s/n2,URI:surus:s/n%203");
    assert_eq!([validate("n2", Some(&good)), validate("n 3", Some(&good))], [Ok(()), Ok(())]);
    let members = [(2, Member { name: "n2".into(), ..Member::default() })].into();
    let log = ClusterState { members, ..ClusterState::default() }.known_keys();
    let renamed = pki.check(&log, &hello(2, "n4"), Some(&good));
    assert_eq!(renamed, Ok(()), "the Raft log has the member's previous name");
    let late =
        UnixTime::since_unix_epoch(Duration::from_secs(good.presented_at.as_secs()) + 40 * DAY);
    let late = Certificate { presented_at: late, ..good.clone() };
    let cases = [
        ("n2", None, "n2 presented no certificate, but raft.tls.cafile requires one"),
        ("n4", Some(good), "have one issued with the URI surus:s/n4"),
        ("n2", Some(late), "of n2 is not valid: the certificate has expired"),
        (
            "n2",
            Some(shown(&foreign, "URI:surus:s/n2")),
            "not signed by an authority in raft.tls.cafile",
        ),
        ("n2", Some(shown(&ours, "URI:surus:t/n2")), "have one issued with the URI surus:s/n2"),
    ];
    for (name, shown, wanted) in cases {
        let error = validate(name, shown.as_ref()).expect_err(wanted);
        assert!(error.contains(wanted), "{error}");
    }
    let without_cafile = Pki { authorities: None, ..pki.clone() };
    assert_eq!(without_cafile.check(&KnownKeys::default(), &hello(2, "n2"), None), Ok(()));
}

/// Spec: SEC-18.
#[test]
fn unusable_files_are_reported_with_config_key() {
    let dir = tempfile::tempdir().expect("a directory");
    let (ours, foreign) =
        (Authority::new(dir.path(), "ours"), Authority::new(dir.path(), "foreign"));
    let good = ours.sign("good", "URI:surus:s/n1", KEY_TYPES[0]);
    let other = ours.sign("other", "DNS:n1", KEY_TYPES[0]);
    let p521 = ours.sign("p521", "URI:surus:s/n1", crate::tls::testing::P521);
    let encrypted = dir.path().join("encrypted.key");
    let done = std::process::Command::new("openssl")
        .args(["pkcs8", "-topk8", "-v2", "aes-256-cbc", "-passout", "pass:geheim", "-in"])
        .arg(&good.keyfile)
        .arg("-out")
        .arg(&encrypted)
        .output();
    assert!(done.expect("openssl").status.success());
    let with = |certfile: &Path, keyfile: &Path, more: &str| {
        let pair = Pair { certfile: certfile.to_owned(), keyfile: keyfile.to_owned() };
        Pki::of(&config(&pair, more))
            .map_err(|PkiError { key, problem }| (key, problem.to_string()))
    };
    let absent = format!(", cafile: '{}'", dir.path().join("absent").display());
    let cases = [
        (with(&good.certfile, &other.keyfile, ""), CERTFILE, "do not match"),
        (
            with(&good.certfile, &encrypted, ""),
            KEYFILE,
            "specify its password in raft.tls.keyfile_password",
        ),
        (with(&p521.certfile, &p521.keyfile, ""), KEYFILE, "unsupported key type"),
        (with(&other.certfile, &other.keyfile, ""), CERTFILE, "(subjectAltName=URI:surus:s/n1)"),
        (
            with(&good.certfile, &good.keyfile, &cafile_setting(&foreign)),
            CERTFILE,
            "not signed by an authority in",
        ),
        (with(&good.certfile, &good.keyfile, &absent), CAFILE, "absent"),
    ];
    for (flaw, key, wanted) in cases {
        let (at, error) = flaw.expect_err(wanted);
        assert!(at == key && error.contains(key) && error.contains(wanted), "{at}: {error}");
    }
    let open = ", keyfile_password: geheim";
    let pki = with(&good.certfile, &encrypted, open).expect("the password is correct");
    let now = UnixTime::now();
    assert_eq!(pki.check_time(now), Ok(()));
    let ends_at = pki.ends_at().expect("the certificate has an expiry time");
    let end = UnixTime::since_unix_epoch(Duration::from_secs(ends_at as u64 + 1));
    let error = pki.check_time(end).expect_err("the certificate has expired");
    assert!(error.says("raft.tls.certfile: the certificate has expired"), "{error}");
}

/// The whole chain becomes invalid at that time, and operators must be warned beforehand.
#[test]
fn chain_expires_with_earliest_certificate() {
    let dir = tempfile::tempdir().expect("a directory");
    let ours = Authority::new(dir.path(), "ours");
    let pair = ours.sign("own", "URI:surus:s/n1", KEY_TYPES[0]);
    let arguments =
        "req -new -x509 -nodes -days 3 -subj /CN=short -keyout short.key -out short.crt";
    let mut openssl = std::process::Command::new("openssl");
    let output = openssl.args(arguments.split(' ')).current_dir(dir.path()).output();
    assert!(output.expect("openssl").status.success());
    let short = dir.path().join("short.crt");
    let chain = [&pair.certfile, &short].map(|file| std::fs::read(file).expect("a certificate"));
    std::fs::write(&pair.certfile, chain.concat()).expect("written");
    let short = certificates(CERTFILE, &short.to_string_lossy()).expect("a certificate");
    let pki = Pki::of(&config(&pair, "")).expect("the files are valid");
    assert!(pki.ends_at().is_some() && pki.ends_at() == short.iter().find_map(expires_at));
}
