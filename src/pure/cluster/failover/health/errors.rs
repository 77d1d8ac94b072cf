//! Decides which errors of a probe are symptoms. An error that a failover would not remove is none.
use crate::cluster::facts::outage::Symptom;

/// The error of a write to a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskError {
    ReadOnly,
    /// An I/O error, or a damaged file system.
    Io,
    /// A network or user-space file system has lost its server.
    Disconnected,
    /// The file system is full, or a quota is exceeded.
    NoSpace,
    /// An error that may concern only the probe's file, such as a missing permission.
    Other,
}

impl DiskError {
    /// Returns true if PostgreSQL cannot write to this file system either. On a full disk, it may
    /// continue within its existing files.
    pub fn is_symptom(self) -> bool {
        matches!(self, DiskError::ReadOnly | DiskError::Io | DiskError::Disconnected)
    }
}

/// The reason why a login did not succeed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LoginError<'a> {
    /// The server has not responded, or is not accepting connections.
    NoResponse,
    /// The server has responded. The SQLSTATE is `None` if the client gave up, for example because
    /// it has no password.
    Refused(Option<&'a str>),
}

impl LoginError<'_> {
    /// Returns `None` for an error such as a wrong password or the connection limit.
    pub fn symptom(self, is_disk_full: bool) -> Option<Symptom> {
        let LoginError::Refused(sqlstate) = self else { return Some(Symptom::LoginHangs) };
        let code = sqlstate?;
        let is_of_host = ["530", "531", "532", "58", "XX"].iter().any(|it| code.starts_with(it));
        match code {
            _ if !is_of_host => None,
            // PostgreSQL reports some failed writes as internal errors.
            _ if is_disk_full || code == "53100" => Some(Symptom::LoginLacksSpace),
            // This is the code of every error that names none, such as an extension's refusal.
            "XX000" => None,
            _ => Some(Symptom::LoginFails),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Promise P8.
    #[test]
    fn only_a_fault_of_the_host_or_a_missing_response_is_a_symptom() {
        for (sqlstate, is_disk_full, symptom) in [
            (None, true, None),
            (Some("28P01"), true, None),
            (Some("53300"), false, None),
            (Some("0A000"), false, None),
            (Some("XX000"), false, None),
            (Some("XX000"), true, Some(Symptom::LoginLacksSpace)),
            (Some("53100"), false, Some(Symptom::LoginLacksSpace)),
            (Some("53200"), false, Some(Symptom::LoginFails)),
            (Some("58030"), false, Some(Symptom::LoginFails)),
            (Some("XX001"), false, Some(Symptom::LoginFails)),
        ] {
            let found = LoginError::Refused(sqlstate).symptom(is_disk_full);
            assert_eq!(found, symptom, "{sqlstate:?}");
        }
        assert_eq!(LoginError::NoResponse.symptom(true), Some(Symptom::LoginHangs));
    }

    /// Promise P8.
    #[test]
    fn full_disk_or_unusable_probe_file_is_no_symptom() {
        use DiskError::*;
        let found = [ReadOnly, Io, Disconnected, NoSpace, Other].map(DiskError::is_symptom);
        assert_eq!(found, [true, true, true, false, false]);
    }
}
