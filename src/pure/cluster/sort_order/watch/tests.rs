//! Tests of the schedule, against a model of a server.
use super::*;

/// A server and its watch. A collation's hash is the name of the server's library.
#[derive(Default)]
struct Server {
    watch: Watch,
    now: Millis,
    recorded: Orders,
    leads: bool,
    has_source: bool,
    /// The name, the number of writes and the collations of each database.
    databases: Vec<(String, u64, Vec<&'static str>)>,
    refuses: Option<&'static str>,
    library: &'static str,
    logins: usize,
}

impl Server {
    fn with(databases: &[(&str, &[&'static str])]) -> Server {
        let databases = databases.iter().map(|(name, it)| (name.to_string(), 0, it.to_vec()));
        Server { databases: databases.collect(), leads: true, library: "old", ..Server::default() }
    }

    fn record(&mut self, collation: &str, database: &str) {
        let order = Order { database: database.into(), hash: "old".into() };
        self.recorded.insert(collation.into(), order);
    }

    fn update(&mut self) {
        let (leads, has_source) = (self.leads, self.has_source);
        self.watch.update(Duties { recorded: &self.recorded, leads, has_source });
    }

    fn answer(&mut self, work: &Work) -> Option<Found> {
        let (Work::Search(name) | Work::Measure { database: name, .. }) = work else {
            let listed = self.databases.iter().map(|it| (it.0.clone(), it.1.to_string()));
            return Some(Found::Databases(listed.collect()));
        };
        self.logins += 1;
        let admits = self.refuses != Some(name.as_str());
        let (_, _, used) = self.databases.iter().find(|it| it.0 == *name && admits)?;
        Some(match work {
            Work::Measure { on_source: true, .. } => Found::Hash("source".into()),
            Work::Measure { .. } => Found::Hash(self.library.into()),
            _ => Found::Collations(used.iter().map(|it| it.to_string()).collect()),
        })
    }

    /// Does the work of one poll per second, and returns the last report.
    fn run(&mut self, seconds: u64) -> OrderReport {
        for _ in 0..seconds {
            self.now += 1000;
            self.update();
            while let Some(work) = self.watch.next(self.now) {
                let found = self.answer(&work);
                self.watch.finish(self.now, &work, found);
                self.update();
            }
        }
        self.watch.report().unwrap_or_default()
    }
}

fn places(report: &OrderReport) -> Vec<String> {
    report.own.iter().map(|(name, it)| format!("{name} in {}", it.database)).collect()
}

#[test]
fn leader_follows_the_collations_in_use() {
    let mut server = Server::with(&[("postgres", &["en"]), ("a", &["en", "de"]), ("b", &[])]);
    assert_eq!(places(&server.run(1)), ["de in a", "en in postgres"]);
    server.record("de", "a");
    server.databases[2] = ("b".into(), 1, vec!["de", "sv"]);
    assert_eq!(places(&server.run(6)), ["de in a", "en in postgres", "sv in b"]);
    server.databases.remove(1);
    assert_eq!(places(&server.run(6))[0], "de in b");
    server.databases[1] = ("b".into(), 2, vec![]);
    let report = server.run(6);
    assert_eq!(places(&report), ["en in postgres"]);
    assert_eq!(Vec::from_iter(report.unused), ["de"]);
}

#[test]
fn collation_of_an_unreadable_database_is_not_unused() {
    let mut server = Server { refuses: Some("a"), ..Server::with(&[("a", &["de"])]) };
    server.record("de", "a");
    assert_eq!(server.run(30), OrderReport::default());
    assert_eq!(server.run(60), OrderReport { is_incomplete: true, ..OrderReport::default() });
    server.run(3600);
    assert!(server.logins < 50, "{} logins in an hour", server.logins);
}

#[test]
fn update_under_a_running_server_is_noticed_and_outlasts_a_failure() {
    let mut server = Server { leads: false, ..Server::with(&[("a", &["de"])]) };
    server.record("de", "a");
    assert_eq!(server.run(1).own["de"].hash, "old");
    server.library = "new";
    assert_eq!(server.run(15).own["de"].hash, "new");
    server.refuses = Some("a");
    assert_eq!(server.run(60).own["de"].hash, "new");
}

#[test]
fn cost_does_not_grow_with_the_number_of_databases() {
    let databases = Vec::from_iter((0..500).map(|at| (at.to_string(), 0, vec!["en"])));
    let mut server = Server { databases, leads: false, ..Server::default() };
    server.record("en", "0");
    server.run(1);
    assert_eq!(server.logins, 1, "a standby searches no database");
    server.leads = true;
    server.run(1);
    server.logins = 0;
    server.run(60);
    assert_eq!(server.logins, 4, "an idle leader only repeats the measurement");
    server.databases.iter_mut().for_each(|it| it.1 += 1);
    server.run(60);
    assert!((30..=40).contains(&server.logins), "{}", server.logins);
}

#[test]
fn first_facts_wait_for_the_first_attempt_or_the_limit() {
    let mut server = Server { leads: false, ..Server::with(&[]) };
    server.update();
    assert!(!server.watch.is_awaited(0), "no collation needs a measurement");
    server.record("de", "a");
    server.update();
    assert_eq!([1000, 3000].map(|now| server.watch.is_awaited(now)), [true, false]);
    server.run(1);
    assert!(!server.watch.is_awaited(1000), "the attempt has failed");
}

#[test]
fn source_is_measured_while_there_is_one() {
    let mut server = Server { has_source: true, ..Server::with(&[("a", &["de"])]) };
    assert_eq!(server.run(1).source["de"], "source");
    server.has_source = false;
    assert!(server.run(1).source.is_empty());
}
