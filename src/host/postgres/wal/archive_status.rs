//! PostgreSQL's notes on which WAL waits for the archive, where they are missing: it does not flush them, so that a
//! power cut takes the last ones, and a full disk may have no room for a new one.
//!
//! A primary makes them again with a later checkpoint. One that becomes a standby does not, and no other node archives
//! that WAL: each backup from before would end there.
use std::collections::BTreeSet;

use crate::postgres::Server;
use surus_pure::problem::{Problem, ResultExt};

impl Server {
    /// Names of the finished segments of the last timeline whose notes are missing, the oldest first. Those from before
    /// its first note do not count: this server did not archive then. Blocks.
    ///
    /// # Errors
    /// pg_wal cannot be read.
    pub fn segments_without_note(&self) -> Result<Vec<String>, Problem> {
        let all = self.files().entries(&self.data_dir.join("pg_wal"))?;
        // A file that cannot be read is passed over: for it the operator may have ordered a new copy.
        let last = all.iter().rev().find_map(|path| self.segment(path).ok().flatten());
        let Some(last) = last else { return Ok(Vec::new()) };
        let [_, last] = last.files_from(last.begin);
        let is_on_it = |name: &str| name.get(..8) == last.get(..8);
        let notes = self.files().entries(&self.status_dir())?;
        let notes = notes.iter().filter_map(|note| note.file_stem()?.to_str());
        let noted: BTreeSet<&str> = notes.filter(|name| is_on_it(name)).collect();
        let Some(first) = noted.first().copied() else { return Ok(Vec::new()) };
        // There may be many thousands: no further one is opened.
        let is_lost = |name: &str| {
            let is_finished = name.len() == last.len() && name > first && name < last.as_str();
            is_finished && is_on_it(name) && !noted.contains(name)
        };
        let names = all.iter().filter_map(|path| path.file_name()?.to_str());
        Ok(names.filter(|name| is_lost(name)).map(str::to_owned).collect())
    }

    /// Notes that these segments wait for the archive, as PostgreSQL does. Blocks.
    ///
    /// # Errors
    /// A note cannot be written.
    pub fn note_waiting(&self, segments: &[String]) -> Result<(), Problem> {
        let dir = self.status_dir();
        self.files().make_dir(&dir).context(dir.display())?;
        let note = |name: &String| self.files().write(&dir.join(format!("{name}.ready")), "");
        segments.iter().try_for_each(note)
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::postgres::testing::write_segment;

    /// The archive lacked it for ever where its server had lost its power, and became a standby.
    #[test]
    fn a_finished_segment_without_a_note_is_found() {
        let dir = tempfile::tempdir().expect("a directory");
        let server = Server::example(dir.path());
        assert_eq!(server.segments_without_note(), Ok(Vec::new()), "there is no WAL");
        let names = [1, 2, 3, 4, 5].map(|number| write_segment(&server, number));
        assert_eq!(server.segments_without_note(), Ok(Vec::new()), "it archives nothing");
        for (name, end) in [(&names[1], "done"), (&names[2], "ready")] {
            fs::write(server.status_dir().join(format!("{name}.{end}")), "").expect("written");
        }
        let found = server.segments_without_note().expect("it reads");
        assert_eq!(found, names[3..4], "the last one is not finished");
        server.note_waiting(&found).expect("noted");
        assert_eq!(server.segments_without_note(), Ok(Vec::new()));
        assert_eq!(server.waiting_for_archive(), Ok(names[2..4].to_vec()));
    }

    /// For a bad block in its WAL a node could neither be rewound nor get a new copy.
    #[test]
    fn a_segment_that_cannot_be_read_keeps_no_other_waiting() {
        let dir = tempfile::tempdir().expect("a directory");
        let server = Server::example(dir.path());
        let names = [1, 2, 3].map(|number| write_segment(&server, number));
        fs::write(server.status_dir().join(format!("{}.done", names[0])), "").expect("written");
        let unreadable = server.data_dir.join("pg_wal/000000010000000000000004");
        fs::create_dir(unreadable).expect("mkdir");
        assert_eq!(server.segments_without_note(), Ok(vec![names[1].clone()]));
    }
}
