//! Reads every setting of a stopped server's configuration files with its file and line, and
//! disables single lines. `postgres -C` cannot do this: it reports no source, and fails on the
//! conflicting settings that a backup may contain.
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use crate::os::fs::{is_absent, raw_text};
use crate::postgres::{Conf, Server};
use surus_pure::postgres::format::backup_manifest::unchanged_prefix;
use surus_pure::postgres::guc::inherited::{Policy, Setting, Written, parse_line, without_lines};
use surus_pure::postgres::guc::recovery::setting_in;
use surus_pure::postgres::guc::settings::conf_settings;
use surus_pure::problem::{Problem, problem};

const AUTO_CONF: &str = "postgresql.auto.conf";

/// The part that a file has in the configuration.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Part {
    /// A file in the backup from which Surus may create a missing main file.
    Spare,
    /// postgresql.conf or postgresql.base.conf in the configuration directory.
    Main,
    Included,
    Auto,
}

struct Reader<'a> {
    server: &'a Server,
    /// The canonical path of the data directory.
    data_dir: PathBuf,
    /// The contents of backup_manifest, or an empty string.
    manifest: String,
    visited: BTreeSet<PathBuf>,
    /// The names and values in the spare files.
    spare: BTreeSet<(String, String)>,
    /// The innermost file with an inherited include directive that leads to the current file.
    included_by: Option<String>,
    settings: Vec<Setting>,
}

impl Server {
    /// Returns the settings of all configuration files, lowest precedence first. Missing files are
    /// skipped, because PostgreSQL reports them. This call blocks.
    ///
    /// # Errors
    /// Returns an error if a file exists but cannot be read.
    pub(crate) fn settings_in_files(
        &self,
        custom_conf: Option<&Path>,
    ) -> Result<Vec<Setting>, Problem> {
        let Some(data_dir) = self.conf().resolve(&self.data_dir)? else { return Ok(Vec::new()) };
        // The manifest is optional evidence, and that of a large cluster exceeds the size limit.
        let manifest = self.files().read(&data_dir.join("backup_manifest")).ok().flatten();
        let (manifest, visited) = (manifest.unwrap_or_default(), BTreeSet::new());
        let (spare, included_by, settings) = Default::default();
        let mut reader =
            Reader { server: self, data_dir, manifest, visited, spare, included_by, settings };
        let (base, conf) = (self.conf().base_conf(), self.conf().conf_file());
        let spares = [&format!("{base}.backup"), "postgresql.base.conf.backup", "postgresql.conf"];
        let main = self.conf().resolve(&conf)?;
        for path in spares.map(|name| self.data_dir.join(name)) {
            if self.conf().resolve(&path)? != main {
                reader.read(&path, Part::Spare)?;
            }
        }
        reader.read(&self.config_dir().join(base), Part::Main)?;
        if let Some(path) = custom_conf {
            reader.read(&self.config_dir().join(path), Part::Included)?;
        }
        reader.read(&conf, Part::Main)?;
        reader.read(&self.data_dir.join(AUTO_CONF), Part::Auto)?;
        Ok(reader.settings)
    }

    /// Returns the settings in the files that Surus does not generate, lowest precedence first:
    /// `custom_conf` or the base file, their includes, and postgresql.auto.conf. This call blocks.
    ///
    /// # Errors
    /// Returns an error if a file exists but cannot be read.
    pub(crate) fn operator_settings(
        &self,
        custom_conf: Option<&Path>,
    ) -> Result<Vec<Setting>, Problem> {
        let base = self.config_dir().join(self.conf().base_conf());
        let first = match custom_conf {
            Some(path) => self.config_dir().join(path),
            None if self.files().exists(&base)? => base,
            // This file becomes the base file, unless Surus has generated it. A base backup may
            // deliver the source's generated file before the base file.
            None => {
                let (file, name) = (self.conf().conf_file(), self.conf().base_conf());
                let text = self.files().read(&file)?.unwrap_or_default();
                if setting_in(&text, "include") == Some(name) { base } else { file }
            }
        };
        let (manifest, visited, spare, included_by, settings) = Default::default();
        let data_dir = self.data_dir.clone();
        let mut reader =
            Reader { server: self, data_dir, manifest, visited, spare, included_by, settings };
        reader.read(&first, Part::Included)?;
        reader.read(&self.data_dir.join(AUTO_CONF), Part::Auto)?;
        Ok(reader.settings)
    }
}

impl Conf<'_> {
    /// Disables the lines of `settings`, and makes postgresql.auto.conf contain the policy's
    /// recovery settings. That file is written first, so that a crash cannot lose a setting that
    /// moves there. This call blocks.
    ///
    /// # Errors
    /// Returns an error if a file cannot be read or written.
    pub(crate) fn disable_settings(
        &self,
        settings: &[&Setting],
        policy: &Policy,
    ) -> Result<(), Problem> {
        let (files, auto_conf) = (self.files(), self.data_dir.join(AUTO_CONF));
        let lines: Vec<usize> = settings.iter().filter(|it| it.is_auto).map(|it| it.line).collect();
        let before = files.read_bytes(&auto_conf)?.unwrap_or_default();
        let mut content = without_lines(&before, &lines, true);
        let (text, mut missing) = (String::from_utf8_lossy(&content), policy.recovery.clone());
        missing.retain(|name, _| setting_in(&text, name).is_none());
        if !missing.is_empty() {
            content.extend(raw_text::encode(&format!("\n{}", conf_settings(&missing))));
        }
        if content != before {
            files.write_bytes(&auto_conf, &content)?;
        }
        let mut by_file = BTreeMap::<&Path, Vec<usize>>::new();
        for setting in settings.iter().filter(|it| !it.is_auto && it.included_by.is_none()) {
            by_file.entry(Path::new(&setting.file)).or_default().push(setting.line);
        }
        for (path, lines) in by_file {
            let content = files.read_bytes(path)?.unwrap_or_default();
            files.write_bytes(path, &without_lines(&content, &lines, false))?;
        }
        for setting in settings {
            let line = policy.overriding_line(&setting.name);
            let (Some(path), Some(line)) = (&setting.included_by, line) else { continue };
            let content = files.read_bytes(Path::new(path))?.unwrap_or_default();
            if !String::from_utf8_lossy(&content).contains(&line) {
                files.write_bytes(
                    Path::new(path),
                    &[&content, &b"\n"[..], line.as_bytes()].concat(),
                )?;
            }
        }
        Ok(())
    }

    /// Returns the canonical form of a path, or `None` if it does not exist.
    fn resolve(&self, path: &Path) -> Result<Option<PathBuf>, Problem> {
        match self.files().at(path, || fs::canonicalize(path)) {
            Ok(real) => Ok(Some(real)),
            Err(error) if is_absent(&error) => Ok(None),
            Err(error) => Err(problem!("could not read {}: {error}", path.display())),
        }
    }
}

impl Reader<'_> {
    fn read(&mut self, path: &Path, part: Part) -> Result<(), Problem> {
        let Some(real) = self.server.conf().resolve(path)? else { return Ok(()) };
        if !self.visited.insert(real.clone()) && part != Part::Auto {
            return Ok(());
        }
        // The PostgreSQL OS user chooses the included paths, so root's privileges are not used.
        let files = self.server.files();
        let meta = files.as_postgres_user(|| open(&real)?.metadata());
        let meta = meta.map_err(|error| problem!("could not read {}: {error}", path.display()))?;
        let content = files.read_bytes(&real)?.unwrap_or_default();
        let inside = real.strip_prefix(&self.data_dir).ok().and_then(Path::to_str);
        let backed_up = inside.and_then(|name| unchanged_prefix(&self.manifest, name, &content));
        let mut offset = 0;
        for (bytes, line) in content.split_inclusive(|byte| *byte == b'\n').zip(1..) {
            offset += bytes.len();
            let Some(pair) = parse_line(&raw_text::decode(bytes)) else { continue };
            if part == Part::Spare {
                self.spare.insert(pair.clone());
            }
            let is_copied = matches!(part, Part::Spare | Part::Main) && self.spare.contains(&pair);
            let came_with_data = inside.is_some() || part == Part::Auto || is_copied;
            if ["include", "include_if_exists", "include_dir"].contains(&pair.0.as_str()) {
                // A relative path is resolved in this host's configuration directory.
                let is_inherited = inside.is_some() || is_copied && pair.1.starts_with('/');
                let outer = self.included_by.clone();
                if is_inherited {
                    self.included_by = Some(real.display().to_string());
                }
                if part != Part::Spare {
                    self.include(&pair.0, &path.with_file_name("").join(&pair.1))?;
                }
                self.included_by = outer;
                continue;
            }
            let included_by = self.included_by.clone().filter(|_| !came_with_data);
            let written = match backed_up {
                _ if is_copied => Written::BeforeBackup,
                Some(size) if offset <= size => Written::BeforeBackup,
                Some(_) => Written::AfterBackup,
                None => Written::Unknown,
            };
            self.settings.push(Setting {
                name: pair.0,
                value: pair.1,
                file: real.display().to_string(),
                line,
                is_auto: part == Part::Auto,
                is_inherited: came_with_data || included_by.is_some(),
                included_by,
                written,
                modified: (meta.mtime(), meta.mtime_nsec()),
            });
        }
        Ok(())
    }

    fn include(&mut self, directive: &str, path: &Path) -> Result<(), Problem> {
        let mut paths = vec![path.to_owned()];
        if directive == "include_dir" {
            paths = self.server.files().entries(path)?;
            paths.retain(|path| path.extension().is_some_and(|it| it == "conf") && !path.is_dir());
        }
        for path in paths {
            // PostgreSQL skips an optional file that it cannot open.
            let is_skipped = directive == "include_if_exists"
                && self.server.files().as_postgres_user(|| open(&path)).is_err();
            if !is_skipped {
                self.read(&path, Part::Included)?;
            }
        }
        Ok(())
    }
}

/// Opens a file for reading. Without `O_NONBLOCK`, a FIFO in its place would block forever.
fn open(path: &Path) -> std::io::Result<fs::File> {
    fs::File::options().read(true).custom_flags(libc::O_NONBLOCK).open(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn generated_file_of_unfinished_copy_has_no_operator_settings() {
        let dir = tempfile::tempdir().expect("a directory");
        let server = Server::example(dir.path());
        let count = |text: &str| {
            fs::write(server.conf().conf_file(), text).expect("written");
            server.operator_settings(None).expect("the files are readable").len()
        };
        assert_eq!(count("port = 5433\n"), 1);
        assert_eq!(count("include 'postgresql.base.conf'\nport = 5433\n"), 0);
    }
}
