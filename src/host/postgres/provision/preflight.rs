//! Compares this host with what a cluster needs: libraries, locales and directories. Nothing here
//! changes a file.
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use super::needs::Needs;
use super::tablespaces::{mapped, waldir_of};
use crate::log::warn_once::OrUnknown;
use crate::os::procfs::blocking;
use crate::postgres::conf::preload_libraries::{DEFAULT_LIBRARY_PATH, LIBRARY_PATH};
use crate::postgres::datadir::external_dirs::is_in_tablespace;
use crate::postgres::{DataDir, Server, TOOL_TIMEOUT};
use surus_pure::doctor::preflight::Obstacle;
use surus_pure::problem::{Problem, problem};

const LIBRARY_SETTINGS: [&str; 3] =
    ["shared_preload_libraries", "session_preload_libraries", "local_preload_libraries"];
pub(crate) const LOCALE_SETTINGS: [&str; 4] =
    ["lc_messages", "lc_monetary", "lc_numeric", "lc_time"];
/// The locales that exist on every host. An empty name selects the locale of the environment.
const BUILT_IN_LOCALES: [&str; 3] = ["", "C", "POSIX"];

impl Server {
    /// Returns what would prevent the running server from restarting or from serving its clients.
    pub(crate) async fn obstacles_of_running(&self) -> Vec<Obstacle> {
        let (queried, rejection) = tokio::join!(self.own_needs(), self.settings_rejection());
        let mut found = Vec::from_iter(rejection);
        let needs = match queried {
            Ok(needs) => needs,
            Err(problem) => {
                found.push(Obstacle::Unchecked(problem));
                // A missing library may be the reason why the server accepts no session.
                self.configured_libraries().await
            }
        };
        found.extend(self.missing_software(&needs).await);
        if let Some((name, reason)) = self.unmet_requirement(&needs.settings).await {
            found.push(Obstacle::Settings(problem!("{name}: {reason}")));
        }
        found.extend(self.examine(|it| it.data().missing_tablespaces()).await);
        found
    }

    async fn own_needs(&self) -> Result<Needs, Problem> {
        Needs::query(&self.session("Surus preflight").await?, |_| true).await
    }

    async fn configured_libraries(&self) -> Needs {
        let mut needs = Needs::default();
        for name in [LIBRARY_PATH].into_iter().chain(LIBRARY_SETTINGS) {
            let Ok(value) = self.configured(name).await else { break };
            needs.settings.insert(name.into(), value);
        }
        needs
    }

    /// Returns PostgreSQL's error if it rejects its configuration files or cannot be run.
    async fn settings_rejection(&self) -> Option<Obstacle> {
        let program = self.tool("postgres").args(["-C", LIBRARY_PATH, "-D"]).arg(&self.data_dir);
        let program = program.args(self.conf().conf_argument()).timeout(TOOL_TIMEOUT);
        match program.run_any(&mut |_, _| true).await {
            Ok(output) if output.code == 0 => None,
            Ok(output) if output.code == 1 => Some(Obstacle::Settings(output.failure("postgres"))),
            Ok(output) => Some(Obstacle::Unchecked(output.failure("postgres"))),
            Err(problem) => Some(Obstacle::Unchecked(problem)),
        }
    }

    /// Returns the libraries and locales in `needs` that are not installed.
    pub(crate) async fn missing_software(&self, needs: &Needs) -> Vec<Obstacle> {
        let mut found = Vec::new();
        let path = needs.settings.get(LIBRARY_PATH).map_or(DEFAULT_LIBRARY_PATH, String::as_str);
        for setting in LIBRARY_SETTINGS {
            let named = needs.settings.get(setting);
            let missing = named.and_then(|named| self.missing_library_in(path, setting, named));
            let setting = setting.to_owned();
            found.extend(missing.map(|library| Obstacle::Library { library, setting }));
        }
        let mut users = BTreeMap::<&String, Vec<Obstacle>>::new();
        for setting in LOCALE_SETTINGS {
            let Some(locale) = needs.settings.get(setting) else { continue };
            let user = Obstacle::SettingLocale { locale: locale.clone(), setting: setting.into() };
            users.entry(locale).or_insert_with(|| vec![user]);
        }
        for (locale, databases) in &needs.locales {
            let user =
                Obstacle::DatabaseLocale { locale: locale.clone(), databases: databases.clone() };
            users.entry(locale).or_default().push(user);
        }
        for (locale, obstacles) in users {
            if self.lacks_locale(locale).await {
                found.extend(obstacles);
            }
        }
        found
    }

    /// Returns true if PostgreSQL is known to reject a locale. The binary is asked, because it may
    /// use another C library than the daemon, and because a process caches its lookups.
    pub(crate) async fn lacks_locale(&self, locale: &str) -> bool {
        let exit_code = async |locale: &str| {
            let arguments = ["-C", "lc_time", "-D", "/", "--config_file=/dev/null"];
            let program = self.tool("postgres").args(arguments).arg(format!("--lc_time={locale}"));
            let output = program.timeout(TOOL_TIMEOUT).run_any(&mut |_, _| true).await;
            output.or_unknown("check the locales").map(|output| output.code)
        };
        !BUILT_IN_LOCALES.contains(&locale)
            && exit_code(locale).await == Some(1)
            && exit_code("C").await == Some(0)
    }

    /// Returns what would prevent the data directory from being emptied.
    pub(crate) async fn obstacles_to_removal(&self) -> Vec<Obstacle> {
        self.examine(|it| Ok(it.data().mounts_inside()?.into_iter().map(Obstacle::Mount).collect()))
            .await
    }

    /// Returns what would prevent pg_basebackup from filling the tablespace directories and the
    /// `waldir` in `options`, once this node's data has been removed. `tablespaces` are the
    /// locations on the source.
    pub(crate) async fn obstacles_to_layout(
        &self,
        tablespaces: &[PathBuf],
        options: &[String],
    ) -> Vec<Obstacle> {
        let mut dirs: Vec<PathBuf> = tablespaces.iter().map(|dir| mapped(dir, options)).collect();
        dirs.retain(|dir| !dir.starts_with(&self.data_dir));
        let mut found = Vec::new();
        for dir in dirs.iter().cloned().chain(waldir_of(options)) {
            found.extend(self.unwritable(&dir).await);
        }
        match self.major().await {
            Ok(major) => {
                found.extend(self.examine(move |it| it.data().occupied(&dirs, major)).await)
            }
            Err(problem) => found.push(Obstacle::Unchecked(problem)),
        }
        found
    }

    /// Returns what would prevent initdb from using the `waldir` in `options`.
    pub(crate) async fn obstacles_to_waldir(&self, options: &[String]) -> Vec<Obstacle> {
        let Some(waldir) = waldir_of(options) else { return Vec::new() };
        let mut found = Vec::from_iter(self.unwritable(&waldir).await);
        let occupied = move |server: &Server| {
            let dir = server.data().usable_waldir(&waldir)?;
            let first = server.data().waldir_entries(&dir)?.into_iter().next();
            Ok(Vec::from_iter(first.map(|path| occupied_by(&dir, &path))))
        };
        found.extend(self.examine(occupied).await);
        found
    }

    /// Returns what would prevent the WAL of a replica method from being moved to the `waldir` in
    /// `options`, once this node's data has been removed.
    pub(crate) async fn obstacles_to_wal_placement(&self, options: &[String]) -> Vec<Obstacle> {
        let Some(waldir) = waldir_of(options) else { return Vec::new() };
        let mut found = Vec::from_iter(self.unwritable(&waldir).await);
        let occupied = move |server: &Server| {
            let dir = server.data().usable_waldir(&waldir)?;
            let foreign = server.data().foreign_wal_in(&dir)?;
            Ok(Vec::from_iter(foreign.map(|path| occupied_by(&dir, &path))))
        };
        found.extend(self.examine(occupied).await);
        found
    }

    async fn unwritable(&self, dir: &Path) -> Option<Obstacle> {
        let (server, path) = (self.clone(), dir.to_owned());
        let nearest = move || {
            let exists = |dir: &&Path| server.files().exists(dir) == Ok(true);
            path.ancestors().find(exists).map(Path::to_owned)
        };
        let existing = blocking(nearest).await.ok()??;
        let is_denied = self.allows(&existing, "-w").await == Some(false)
            || self.allows(&existing, "-x").await == Some(false);
        is_denied.then(|| Obstacle::Unwritable(dir.to_owned()))
    }

    /// Runs a blocking part of the check. An error is reported as an incomplete check.
    async fn examine(
        &self,
        check: impl FnOnce(&Server) -> Result<Vec<Obstacle>, Problem> + Send + 'static,
    ) -> Vec<Obstacle> {
        let server = self.clone();
        let found = blocking(move || check(&server)).await.and_then(|found| found);
        found.unwrap_or_else(|problem| vec![Obstacle::Unchecked(problem)])
    }
}

impl DataDir<'_> {
    fn occupied(&self, dirs: &[PathBuf], major: u32) -> Result<Vec<Obstacle>, Problem> {
        let mut found = Vec::new();
        // While the data disk is not mounted, it is unknown which files the data directory owns.
        if self.missing_disk()?.is_none() {
            for dir in dirs {
                let foreign = self.foreign_cluster_in(dir, major)?;
                found.extend(foreign.map(|path| occupied_by(dir, &path)));
            }
        }
        Ok(found)
    }

    fn missing_tablespaces(&self) -> Result<Vec<Obstacle>, Problem> {
        let mut found = Vec::new();
        for link in self.files().entries(&self.data_dir.join("pg_tblspc"))? {
            if !self.files().entries(&link)?.iter().any(|path| is_in_tablespace(path)) {
                found.push(Obstacle::MissingTablespace(link));
            }
        }
        Ok(found)
    }
}

fn occupied_by(dir: &Path, path: &Path) -> Obstacle {
    let entry = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
    Obstacle::Occupied { dir: dir.to_owned(), entry }
}
