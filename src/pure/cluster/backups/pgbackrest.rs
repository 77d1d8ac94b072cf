//! Builds pgBackRest's commands `info` and `repo-ls`, and parses their output.
use std::fmt;
use std::io::Read;

use serde::Deserialize;
use serde::de::{Deserializer, MapAccess, Visitor};

use super::{Archive, Backup, Extent, Listing, check_label, with_details};
use crate::postgres::wal::file_name;
use crate::postgres::wal::lsn::Lsn;
use crate::problem::{Problem, problem};

/// The commands from whose options the repository can be derived.
const COMMANDS: [&str; 3] = ["archive-push", "info", "restore"];
/// The options that locate a repository, besides the numbered ones such as `repo1-path`.
const LOCATING: [&str; 6] =
    ["cmd-ssh", "config", "config-include-path", "config-path", "repo", "stanza"];
/// The beginnings of the numbered options that `info` and `repo-ls` accept.
const NUMBERED: [&str; 9] =
    ["azure", "cipher", "gcs", "host", "path", "s3", "sftp", "storage", "type"];
/// The operator's configuration may send log lines to standard output, and errors nowhere.
const OUTPUT: [&str; 3] = ["--output=json", "--log-level-console=off", "--log-level-stderr=error"];

/// The status codes of a repository in the output of `info`.
const NO_STANZA_PATH: u32 = 1;
const NO_STANZA_DATA: u32 = 3;
const UNREADABLE: u32 = 99;

/// The program, and the options that locate the repositories and the stanza.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Repository {
    program: String,
    options: Vec<String>,
}

/// One archive directory of one repository.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Directory {
    repository: Option<u32>,
    path: String,
}

impl Repository {
    /// Returns the repository of a command line, or `None` unless its program is pgBackRest and the
    /// repository is known without a shell.
    pub(super) fn of(words: &[String]) -> Option<Repository> {
        let (program, rest) = words.split_first()?;
        let is_operator = |word: &&String| ["&&", "||", "|", ";"].contains(&word.as_str());
        let mut rest = rest.iter().take_while(|word| !is_operator(word)).peekable();
        let (mut options, mut has_command) = (Vec::new(), false);
        while let Some(word) = rest.next() {
            let Some(option) = word.strip_prefix("--") else {
                has_command |= COMMANDS.contains(&word.as_str());
                continue;
            };
            let name = option.split('=').next().unwrap_or_default();
            let negated = name.strip_prefix("no-").or(name.strip_prefix("reset-"));
            if is_locating(negated.unwrap_or(name)) {
                let is_value =
                    |next: &&String| name == option && negated.is_none() && !next.starts_with("--");
                let value = rest.next_if(is_value).map(|value| format!("={value}"));
                options.push(format!("{word}{}", value.unwrap_or_default()));
            }
        }
        let is_expanded = |word: &String| word.contains(['$', '`', '%', '~', ';', '{']);
        let is_literal = !options.iter().chain([program]).any(is_expanded);
        let is_pgbackrest = program.rsplit('/').next() == Some("pgbackrest");
        (is_pgbackrest && has_command && is_literal)
            .then(|| Repository { program: program.clone(), options })
    }

    /// Returns the words of the command whose output [`parse_info`] reads.
    pub fn info(&self) -> Vec<String> {
        let own = OUTPUT.into_iter().chain(["info"]).map(String::from);
        [self.program.clone()].into_iter().chain(self.options.clone()).chain(own).collect()
    }

    /// Returns the words of the command whose output [`parse_files`] reads.
    pub fn repo_ls(&self, directory: &Directory) -> Vec<String> {
        let mut words = vec![self.program.clone()];
        words.extend(self.options.iter().filter(|it| !it.starts_with("--repo=")).cloned());
        words.extend(directory.repository.map(|key| format!("--repo={key}")));
        words.extend(OUTPUT.map(String::from));
        words.extend(["--recurse", "repo-ls", &directory.path].map(String::from));
        words
    }
}

fn is_locating(name: &str) -> bool {
    let numbered = name.strip_prefix("repo").and_then(|rest| rest.split_once('-'));
    LOCATING.contains(&name)
        || numbered.is_some_and(|(_, rest)| NUMBERED.iter().any(|it| rest.starts_with(it)))
}

#[derive(Deserialize)]
struct Stanza {
    name: String,
    db: Vec<Database>,
    backup: Vec<ListedBackup>,
    archive: Vec<ListedArchive>,
    /// Absent before version 2.33, which supports several repositories.
    #[serde(default)]
    repo: Vec<RepositoryStatus>,
    status: Status,
}

#[derive(Clone, Copy, PartialEq, Deserialize)]
struct DatabaseId {
    id: u32,
    #[serde(rename = "repo-key")]
    repository: Option<u32>,
}

#[derive(Deserialize)]
struct Database {
    id: u32,
    #[serde(rename = "repo-key")]
    repository: Option<u32>,
    #[serde(rename = "system-id")]
    system_identifier: u64,
}

#[derive(Deserialize)]
struct ListedBackup {
    label: String,
    database: DatabaseId,
    timestamp: Ends<i64>,
    archive: Ends<Option<String>>,
    lsn: Option<Ends<Option<String>>>,
}

#[derive(Deserialize)]
struct Ends<T> {
    start: T,
    stop: T,
}

#[derive(Deserialize)]
struct ListedArchive {
    id: String,
    database: DatabaseId,
}

#[derive(Deserialize)]
struct RepositoryStatus {
    key: u32,
    status: Status,
}

#[derive(Deserialize)]
struct Status {
    code: u32,
    message: String,
}

impl ListedBackup {
    /// Returns the LSN and the segment of the start, and those of the end.
    fn positions(&self) -> Option<[(Lsn, &str); 2]> {
        let (lsn, file) = (self.lsn.as_ref()?, &self.archive);
        let start = (lsn.start.as_ref()?.parse().ok()?, file.start.as_deref()?);
        Some([start, (lsn.stop.as_ref()?.parse().ok()?, file.stop.as_deref()?)])
    }

    fn backup(&self) -> Backup {
        let wal = self.positions().and_then(|[(start, _), (end, file)]| {
            Some(Extent { timeline: u32::from_str_radix(file.get(..8)?, 16).ok()?, start, end })
        });
        Backup { label: self.label.clone(), ended_at: self.timestamp.stop, wal }
    }
}

/// Returns the backups with this system identifier, and the directories with their WAL. The listing
/// has an empty archive for [`parse_files`] to fill, unless that would be of no use.
///
/// # Errors
/// Returns an error if the output is invalid, or if no repository could be read.
pub fn parse_info(
    output: impl Read,
    system_identifier: &str,
) -> Result<(Listing, Vec<Directory>), Problem> {
    let invalid = |why: String| with_details("the output of pgbackrest info is invalid", why);
    let stanzas: Vec<Stanza> =
        serde_json::from_reader(output).map_err(|error| invalid(error.to_string()))?;
    let [stanza] = <[Stanza; 1]>::try_from(stanzas).map_err(|all| {
        problem!("pgbackrest lists {} stanzas; add --stanza to its command", all.len())
    })?;
    let problem = stanza.check_repositories()?;
    let is_ours = |wanted: DatabaseId| {
        let is_wanted = |it: &&Database| (it.id, it.repository) == (wanted.id, wanted.repository);
        let found = stanza.db.iter().find(is_wanted);
        found.is_some_and(|it| it.system_identifier.to_string() == system_identifier)
    };
    let ours: Vec<_> = stanza.backup.iter().filter(|it| is_ours(it.database)).collect();
    ours.iter().try_for_each(|it| check_label(&it.label)).map_err(invalid)?;
    // The unread repository may have the segments that the others lack.
    let archive = segment_bytes(&ours).filter(|_| problem.is_none()).map(Archive::new);
    let directories = stanza.archive.iter().filter(|it| is_ours(it.database)).map(|it| Directory {
        repository: it.database.repository,
        path: format!("archive/{}/{}", stanza.name, it.id),
    });
    let backups = Listing::new(ours.iter().map(|it| it.backup()).collect());
    let listing = Listing { archive, is_partial: problem.is_some(), problem, ..backups };
    Ok((listing, directories.collect()))
}

impl Stanza {
    /// Returns the problem of an unreadable repository, as an error unless another one has the
    /// stanza. `info` succeeds in either case. An unmounted repository looks like a missing stanza.
    fn check_repositories(&self) -> Result<Option<Problem>, Problem> {
        let mut all: Vec<_> = self.repo.iter().map(|it| (it.key, &it.status)).collect();
        if all.is_empty() {
            all.push((1, &self.status));
        }
        let unreadable = all.iter().find(|(_, status)| status.code == UNREADABLE);
        let problem = unreadable.map(|(key, status)| {
            with_details(&format!("pgbackrest could not read repository {key}"), &status.message)
        });
        let lacks_stanza = |code| [NO_STANZA_PATH, NO_STANZA_DATA, UNREADABLE].contains(code);
        if !all.iter().all(|(_, status)| lacks_stanza(&status.code)) {
            return Ok(problem);
        }
        Err(problem.unwrap_or_else(|| {
            problem!(
                "the repository has no stanza {:?}; mount the repository, or run pgbackrest's \
                 stanza-create",
                self.name
            )
        }))
    }
}

/// Returns the segment size, which `info` does not state, if only one fits the backups' positions.
fn segment_bytes(backups: &[&ListedBackup]) -> Option<u64> {
    let starts: Vec<_> = backups.iter().filter_map(|it| Some(it.positions()?[0])).collect();
    let fits = |bytes: &u64| {
        starts.iter().all(|(lsn, file)| file_name(0, *lsn, *bytes).get(8..) == file.get(8..))
    };
    let sizes: Vec<u64> = (20..=30).map(|power| 1 << power).filter(fits).collect();
    <[u64; 1]>::try_from(sizes).ok().map(|[bytes]| bytes)
}

/// Adds the segments in the output of `repo-ls` to `archive`, without keeping that output.
///
/// # Errors
/// Returns an error if the output is invalid.
pub fn parse_files(output: impl Read, mut archive: Archive) -> Result<Archive, Problem> {
    let mut json = serde_json::Deserializer::from_reader(output);
    let parsed = json.deserialize_map(Files(&mut archive)).and_then(|()| json.end());
    parsed.map_err(|error| with_details("the output of pgbackrest repo-ls is invalid", error))?;
    Ok(archive)
}

struct Files<'a>(&'a mut Archive);

#[derive(Deserialize)]
struct File {
    time: Option<i64>,
}

impl<'de> Visitor<'de> for Files<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter) -> fmt::Result {
        f.write_str("an object with a key for each file")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut files: A) -> Result<(), A::Error> {
        while let Some((path, file)) = files.next_entry::<String, File>()? {
            // A segment is stored as NAME-CHECKSUM, and with a further suffix during its upload.
            let name = path.rsplit('/').next().and_then(|name| name.split_once('-'));
            if let Some((name, _)) = name.filter(|_| !path.ends_with(".tmp")) {
                self.0.add(name, name, file.time);
            }
        }
        Ok(())
    }
}
