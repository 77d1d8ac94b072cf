//! Describes a Debian cluster through which the data of another major version would be deleted.
use crate::doctor::{Finding, warning};
use crate::quoting::CommandLine;

/// A cluster in `/etc/postgresql`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Registration {
    pub version: u32,
    pub name: String,
}

impl Registration {
    /// Returns the danger to data of version `major`.
    pub fn danger(&self, major: u32) -> String {
        let Registration { version, name } = self;
        format!(
            "Debian knows the data directory as the cluster {version}/{name}, so `{}` and `{}` \
             would delete the data of PostgreSQL {major}",
            CommandLine::new("pg_dropcluster").operand(version).operand(name),
            CommandLine::new("apt purge").operand(format_args!("postgresql-{version}"))
        )
    }

    /// Returns how to unregister the cluster. Debian's tools read only directories of versions.
    pub fn remedy(&self) -> String {
        let Registration { version, name } = self;
        format!(
            "stop this member's daemon, run `{}`, change postgresql.config_dir if it names that \
             directory, and start the daemon",
            CommandLine::new("mv")
                .operand(format_args!("/etc/postgresql/{version}/{name}"))
                .operand(format_args!("/etc/postgresql/surus-{name}"))
        )
    }

    pub fn finding(&self, major: u32) -> Finding {
        warning("debian_registration", self.danger(major), self.remedy())
    }
}
