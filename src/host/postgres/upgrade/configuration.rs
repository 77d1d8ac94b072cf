//! Starts the new version with the member's configuration, before any data depends on that.
use std::time::Duration;

use surus_pure::problem::{Problem, ResultExt, problem};

use super::isolated::{column, session};
use super::{HBA_FILE, INITDB_FILES, NewCluster};
use crate::os::procfs::blocking;
use crate::postgres::client::session::Session;
use crate::postgres::local_files;

const LOGIN_TIMEOUT: Duration = Duration::from_secs(60);
/// The settings that keep the server away from the memory and the archive of the running one.
const OVERRIDES: &str = "--shared_buffers=16MB --huge_pages=off --archive_mode=off --fsync=off";
/// Returns the TLS settings whose paths are relative to the data directory.
const RELATIVE_QUERY: &str = "SELECT format('--%s=%s/%s', name, \
        current_setting('data_directory'), setting) \
    FROM pg_settings WHERE name ~ '^ssl_.*_(file|dir)$' AND setting ~ '^[^/]'";

impl NewCluster {
    /// Checks that the new version starts with the member's settings, rules, certificates and
    /// libraries, and accepts a session. The files are read from the paths that they keep.
    pub(super) async fn check_configuration(&self) -> Result<(), Problem> {
        let (old, dir) = (self.old.clone(), self.new.data_dir.clone());
        let copy = move || {
            let mut names = local_files::configuration(&old, &old.data_dir)?;
            names.retain(|name| !INITDB_FILES.iter().any(|own| name == own));
            local_files::copy(old.files(), (&old.data_dir, &dir), &names)
        };
        blocking(copy).await??;
        let tried = self.try_configuration().await;
        // The servers of pg_upgrade must not read the member's settings.
        self.new.files().write(&self.new.data_dir.join("postgresql.auto.conf"), "")?;
        tried
    }

    async fn try_configuration(&self) -> Result<(), Problem> {
        const FAILED: &str = "the new version does not start with this member's configuration";
        let mut options = self.trial_options().await?;
        self.start(&self.new, &options).await.context(FAILED)?;
        self.stop(&self.new).await?;
        // The member's rules need not admit a session on the private socket.
        options.push(format!("--hba_file={}", self.new.data_dir.join(HBA_FILE).display()));
        self.start(&self.new, &options).await.context(FAILED)?;
        let opened = self.try_session().await;
        self.stop(&self.new).await?;
        opened
    }

    async fn trial_options(&self) -> Result<Vec<String>, Problem> {
        let dir = self.new.data_dir.display();
        let mut options: Vec<String> = OVERRIDES.split(' ').map(str::to_owned).collect();
        options.extend([
            format!("--config_file={}", self.old.conf().conf_file().display()),
            format!("--data_directory={dir}"),
            format!("--external_pid_file={dir}/surus_upgrade.pid"),
        ]);
        if self.new.major().await? < 15 {
            options.push("--stats_temp_directory=pg_stat_tmp".into());
        }
        // Below the data directory, a path that begins with `..` would name another file.
        if self.is_nested {
            let running = session(&self.old.connection, &self.old.connection.database).await?;
            options.extend(column(&running, RELATIVE_QUERY).await?);
        }
        Ok(options)
    }

    async fn try_session(&self) -> Result<(), Problem> {
        // Surus's usual sessions would skip the libraries that a client's session loads.
        let opened = Session::open_within(&self.new.connection, "Surus upgrade", LOGIN_TIMEOUT);
        let opened = opened.await.map_err(Problem::from);
        let session = opened.context("the new version accepts no session")?;
        let query = "SELECT pg_catalog.current_setting('archive_library', true)";
        let library = session.value(query).await?.unwrap_or_default();
        let path = session.value("SHOW dynamic_library_path").await?.unwrap_or_default();
        match self.new.missing_library_in(&path, "archive_library", &library) {
            Some(name) => Err(problem!("the new version lacks the archive_library {name}")),
            None => Ok(()),
        }
    }
}
