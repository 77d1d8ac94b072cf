//! Test certificates generated with openssl: a CA and the certificates that it signs.
#![allow(dead_code)] // each test uses only a part
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Key types in openssl's syntax.
pub const KEY_TYPES: [&str; 4] = [
    "ec -pkeyopt ec_paramgen_curve:prime256v1",
    "ec -pkeyopt ec_paramgen_curve:secp384r1",
    "ed25519",
    "rsa:2048",
];

/// A CA whose files, and those of the certificates that it signs, are stored in one directory.
pub struct Authority {
    dir: PathBuf,
    name: String,
}

/// A certificate and its key.
pub struct Pair {
    pub certfile: PathBuf,
    pub keyfile: PathBuf,
}

impl Authority {
    pub fn new(dir: &Path, name: &str) -> Authority {
        let rules = "[req]\ndistinguished_name=subject\nx509_extensions=authority\n[subject]\n\
                     [authority]\nbasicConstraints=critical,CA:TRUE\n";
        fs::write(dir.join("openssl.cnf"), rules).expect("write openssl.cnf");
        let made = Authority { dir: dir.to_owned(), name: name.to_owned() };
        made.openssl(&format!(
            "req -config openssl.cnf -new -x509 -newkey {} -nodes -days 30 -subj /CN={name} -keyout {name}.key \
             -out {name}.crt",
            KEY_TYPES[0]
        ));
        made
    }

    pub fn cafile(&self) -> PathBuf {
        self.dir.join(format!("{}.crt", self.name))
    }

    /// Signs a certificate with these subject alternative names, in openssl's syntax. `file` is the
    /// base name of its files.
    pub fn sign(&self, file: &str, names: &str, kind: &str) -> Pair {
        let (name, at) = (&self.name, self.dir.join(file));
        fs::write(at.with_extension("ext"), format!("subjectAltName={names}\n")).expect("written");
        self.openssl(&format!(
            "req -config openssl.cnf -new -newkey {kind} -nodes -subj /CN=node -keyout {file}.key -out {file}.csr"
        ));
        self.openssl(&format!(
            "x509 -req -in {file}.csr -CA {name}.crt -CAkey {name}.key -CAcreateserial -days 30 -extfile {file}.ext \
             -out {file}.crt"
        ));
        Pair { certfile: at.with_extension("crt"), keyfile: at.with_extension("key") }
    }

    fn openssl(&self, arguments: &str) {
        let mut command = Command::new("openssl");
        let made = command.args(arguments.split_whitespace()).current_dir(&self.dir).output();
        let made = made.expect("openssl");
        assert!(made.status.success(), "{arguments}: {}", String::from_utf8_lossy(&made.stderr));
    }
}
