//! Loads certificate revocation lists (CRLs) from a file (`sslcrl`) and from a directory prepared
//! with `openssl rehash` (`sslcrldir`).
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use rustls::pki_types::CertificateRevocationListDer;
use rustls::pki_types::pem::{Error, PemObject};

use crate::os::input_file::read_tls_file;
use surus_pure::problem::{Problem, ResultExt, problem};

type Crl = CertificateRevocationListDer<'static>;

/// Returns all CRLs in the file and the directory. As in libpq, either may be missing.
///
/// # Errors
/// Returns an error if a file is unreadable or contains no CRL.
pub(crate) fn lists(file: Option<&str>, dir: Option<&str>) -> Result<Vec<Crl>, Problem> {
    let mut found = match file {
        Some(file) => lists_in("sslcrl", Path::new(file))?,
        None => Vec::new(),
    };
    for path in dir.map_or(Ok(Vec::new()), hashed_crl_files)? {
        found.extend(lists_in("sslcrldir", &path)?);
    }
    Ok(found)
}

fn lists_in(keyword: &str, path: &Path) -> Result<Vec<Crl>, Problem> {
    let pem = read_tls_file(path).map_err(Error::Io);
    let read = pem.and_then(|pem| Crl::pem_slice_iter(&pem).collect::<Result<Vec<_>, _>>());
    match read {
        Err(Error::Io(error)) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
        Ok(found) if found.is_empty() => {
            Err(problem!("{keyword}: {} contains no certificate revocation list", path.display()))
        }
        read => read.context(format_args!("{keyword}: {}", path.display())),
    }
}

/// Returns the files in a directory that OpenSSL would read: eight digits, `.r` and a number.
fn hashed_crl_files(dir: &str) -> Result<Vec<PathBuf>, Problem> {
    let entries = match std::fs::read_dir(dir) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries.context(format_args!("sslcrldir: {dir}"))?,
    };
    let is_list = |path: &PathBuf| {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let number = name.split_once(".r").map_or("", |(_, number)| number);
        !number.is_empty() && number.bytes().all(|byte| byte.is_ascii_digit())
    };
    let paths: std::io::Result<Vec<_>> = entries.map(|it| it.map(|it| it.path())).collect();
    let paths = paths.context(format_args!("sslcrldir: {dir}"))?;
    Ok(paths.into_iter().filter(is_list).collect())
}
