//! Owns the daemon's sessions on its server; see "Sessions" in docs/dev/mechanisms.md.
//!
//! The polls keep two sessions open, because a database in trouble admits no new one. The heartbeat
//! session runs the polls and the [`urgent`] statements, none of which waits. The work session runs
//! all other short statements. Without polls, as in a command, each caller logs in separately.
use std::cell::RefCell;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use tokio::sync::Mutex;

use super::error::Refusal;
use super::kept::Kept;
use super::link::Access;
use super::session::Session;
use super::{spare, urgent};
use crate::postgres::{Connection, Server};
use surus_pure::problem::Problem;

pub(crate) const HEARTBEAT: &str = "Surus heartbeat";
const WORK: &str = "Surus work";
/// A statement that waited for a catalog lock would keep the other tasks waiting too.
const WORK_SETTINGS: &str = "SET lock_timeout = 100";
/// The interval between two rehearsals. `VACUUM FULL` of a catalog empties its caches.
const REHEARSAL_INTERVAL: Duration = Duration::from_secs(30);

/// The session of the last rehearsal, and its time.
type Rehearsed = Option<(Weak<Session>, Instant)>;

thread_local! {
    static OWNER: RefCell<Option<Arc<Owner>>> = const { RefCell::new(None) };
}

pub(crate) struct Owner {
    heartbeat: Arc<Kept>,
    work: Arc<Kept>,
    /// [`Owner::maintain`] holds the lock.
    rehearsed: Arc<Mutex<[Rehearsed; 2]>>,
}

impl Owner {
    /// Returns the owner of the sessions with `to`, and closes those with other settings. The
    /// statements of `setup` run after each login.
    pub(crate) fn keep(to: &Connection, setup: fn() -> String) -> Arc<Owner> {
        Owner::of(to).unwrap_or_else(|| {
            let heartbeat = Kept::new(to, HEARTBEAT, setup());
            let work = Kept::new(to, WORK, format!("{}; {WORK_SETTINGS}", setup()));
            let owner = Arc::new(Owner { heartbeat, work, rehearsed: Arc::default() });
            OWNER.set(Some(owner.clone()));
            owner
        })
    }

    fn of(to: &Connection) -> Option<Arc<Owner>> {
        OWNER.with_borrow(Clone::clone).filter(|owner| owner.heartbeat.serves(to))
    }

    /// Returns the session for polls and urgent statements. The work session stands in for a
    /// heartbeat session that is stuck or closed.
    pub(crate) fn urgent(&self) -> &Arc<Kept> {
        let stands_in = usable(&self.heartbeat).is_none() && usable(&self.work).is_some();
        if stands_in { &self.work } else { &self.heartbeat }
    }

    /// Opens the missing session in the background, and keeps the catalog caches of both filled.
    pub(crate) fn maintain(self: Arc<Self>) {
        if let Some(session) = self.urgent().current() {
            spare::count_with(&session.link);
        }
        let Ok(mut rehearsed) = self.rehearsed.clone().try_lock_owned() else { return };
        tokio::spawn(async move {
            for (kept, last) in [&self.heartbeat, &self.work].into_iter().zip(rehearsed.iter_mut())
            {
                let Ok(session) = kept.get().await else { continue };
                let id = Arc::downgrade(&session);
                last.take_if(|(of, at)| !of.ptr_eq(&id) || at.elapsed() >= REHEARSAL_INTERVAL);
                if last.is_none() {
                    match session.run(&urgent::rehearsal()).await {
                        Ok(()) => *last = Some((id, Instant::now())),
                        Err(problem) => {
                            tracing::debug!(%problem, "could not fill the catalog caches")
                        }
                    }
                }
            }
        });
    }
}

fn usable(kept: &Kept) -> Option<Arc<Session>> {
    kept.current().filter(|session| !session.link.is_stuck())
}

/// Closes both sessions, each after its running statement. The next poll logs in again.
pub(crate) fn close_sessions() {
    OWNER.set(None);
}

/// Shortens the wait after a refused login.
pub(crate) fn hasten_logins() {
    if let Some(owner) = OWNER.with_borrow(Clone::clone) {
        owner.heartbeat.hasten();
        owner.work.hasten();
    }
}

/// Returns the monitoring session if it is open. A statement that waits in it delays a failover.
pub fn session() -> Option<Arc<Session>> {
    usable(OWNER.with_borrow(Clone::clone)?.urgent())
}

impl Server {
    /// Returns a session with short timeouts. In the daemon, all tasks share it, so the caller must
    /// not leave a transaction open or change a setting. Otherwise it is new and has this name.
    pub async fn session(&self, application_name: &str) -> Result<Session, Problem> {
        match Owner::of(&self.connection).and_then(|owner| usable(&owner.work)) {
            Some(work) => Ok(work.with_timeout_of(&self.connection)),
            None => Ok(Session::open(&self.connection, application_name).await?),
        }
    }

    /// Returns the session for the statements of [`urgent`] that do not wait.
    pub(crate) async fn urgent_session(&self) -> Result<Arc<Session>, Refusal> {
        match Owner::of(&self.connection) {
            Some(owner) => owner.urgent().get().await,
            None => Session::open(&self.connection, HEARTBEAT).await.map(Arc::new),
        }
    }

    /// Returns a second session, for an urgent statement that waits. It has no timeout.
    pub(crate) async fn preemptive_session(&self) -> Result<Session, Refusal> {
        let kept = self.second_session();
        match kept.as_ref().filter(|work| !work.link.is_stuck()) {
            Some(work) => Ok(work.share(Access::Preemptive, 0)),
            None => self.new_or_second_session(WORK, Access::Preemptive).await,
        }
    }

    /// Returns a session without a timeout: a new one, or the work session if the login fails.
    pub(crate) async fn long_session(&self, name: &str) -> Result<Session, Refusal> {
        self.new_or_second_session(name, Access::Long).await
    }

    async fn new_or_second_session(&self, name: &str, access: Access) -> Result<Session, Refusal> {
        let opened = Session::open_without_timeout(&self.connection, name).await;
        opened.or_else(|refusal| Ok(self.second_session().ok_or(refusal)?.share(access, 0)))
    }

    /// Returns the work session, unless the polls need it.
    fn second_session(&self) -> Option<Arc<Session>> {
        Owner::of(&self.connection).filter(|it| usable(&it.heartbeat).is_some())?.work.current()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::postgres::testing::server_with_row;

    #[tokio::test]
    async fn last_connection_is_left_to_the_administrator() {
        let dir = tempfile::tempdir().expect("a directory");
        for (free, is_admitted) in [("2", true), ("1", false)] {
            let connection = server_with_row(move |_| vec![free.into()]).await;
            let owner = Owner::keep(&connection, String::new);
            tokio::try_join!(owner.heartbeat.get(), owner.work.get()).expect("two sessions");
            owner.maintain();
            let other = Connection { database: "app".into(), ..connection.clone() };
            assert_eq!(Session::open(&other, "test").await.is_ok(), is_admitted);
            let server = Server { connection, ..Server::example(dir.path()) };
            server.checkpoint().await.expect("the work session is available");
        }
    }
}
