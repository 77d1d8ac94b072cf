//! Limits the backends that wait in a login or in an abandoned statement.
//!
//! Such a backend does not notice that its client has left, and it occupies a connection slot. Each
//! therefore holds a permit until the server responds, and no login begins without a permit.
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::postgres::Connection;

/// The permits for each database. With only one, a single hung backend would prevent all logins.
const PERMITS: usize = 2;

/// The host, the port and the name of a database.
type Database = (String, u16, String);

/// A permit, which is returned when its last clone is dropped.
pub(super) type Permit = Option<Arc<OwnedSemaphorePermit>>;

/// Waits for a permit for the database of `to`.
pub(super) async fn acquire(to: &Connection) -> Permit {
    semaphore(to).acquire_owned().await.ok().map(Arc::new)
}

/// Returns the number of permits that are held for the database of `to`.
pub(super) fn held(to: &Connection) -> usize {
    PERMITS - semaphore(to).available_permits()
}

fn semaphore(to: &Connection) -> Arc<Semaphore> {
    static ALL: Mutex<BTreeMap<Database, Arc<Semaphore>>> = Mutex::new(BTreeMap::new());
    let mut all = ALL.lock().unwrap_or_else(PoisonError::into_inner);
    all.retain(|_, semaphore| Arc::strong_count(semaphore) > 1);
    let entry = all.entry((to.host.clone(), to.port, to.database.clone()));
    entry.or_insert_with(|| Arc::new(Semaphore::new(PERMITS))).clone()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::timeout;

    use super::*;
    use crate::postgres::client::session::Session;
    use crate::postgres::testing::listening;

    #[tokio::test]
    async fn abandoned_logins_are_replaced_only_after_their_backends_exit() {
        let (listener, to) = listening().await;
        let mut backends = Vec::new();
        let attempt = async |limit: Duration| {
            let login = Session::open_within(&to, "test", limit);
            let (login, backend) = tokio::join!(login, timeout(limit, listener.accept()));
            assert!(login.is_err());
            backend.ok()
        };
        for _ in 0..PERMITS {
            backends.push(attempt(Duration::from_secs(1)).await.expect("a connection"));
        }
        assert!(attempt(Duration::from_millis(200)).await.is_none());
        backends.pop();
        assert!(attempt(Duration::from_secs(1)).await.is_some());
    }
}
