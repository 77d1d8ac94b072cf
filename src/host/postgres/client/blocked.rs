//! Skips the daemon's logins while they would only wait for a lock.
use std::cell::RefCell;

use super::error::Refusal;
use surus_pure::problem::Problem;

/// The SQLSTATE of a statement timeout.
pub(crate) const QUERY_CANCELED: &str = "57014";

thread_local! {
    /// The error of the last poll if the server canceled it, and whether a login has failed since.
    static BLOCKED: RefCell<Option<(Problem, bool)>> = const { RefCell::new(None) };
}

/// Runs `login`, unless both the monitoring query and an earlier login are timing out, as during a
/// lock on pg_authid. The backend of an abandoned login keeps waiting for the lock and occupies a
/// connection slot, so a task that retries would use up the slots.
pub(crate) async fn unless_blocked<T>(
    login: impl Future<Output = Result<T, Refusal>>,
) -> Result<T, Refusal> {
    if let Some((problem, true)) = BLOCKED.with_borrow(Clone::clone) {
        return Err(Refusal::Failed(problem));
    }
    let result = login.await;
    let has_failed = matches!(result, Err(Refusal::Failed(_)));
    BLOCKED.with_borrow_mut(|it| it.iter_mut().for_each(|(_, failed)| *failed |= has_failed));
    result
}

/// Records the result of a poll on the shared monitoring connection.
pub(crate) fn record_poll<T>(result: &Result<T, Refusal>) {
    BLOCKED.with_borrow_mut(|blocked| match result {
        Err(Refusal::Failed(problem)) if problem.is_of_class(&[QUERY_CANCELED]) => {
            blocked.get_or_insert((problem.clone(), false));
        }
        _ => *blocked = None,
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn logins_are_suspended_only_while_polls_and_logins_time_out() {
        let failed = |code| Err::<(), _>(Refusal::Failed(Problem::new("late").with_sqlstate(code)));
        let may_log_in = async || unless_blocked(async { Ok(()) }).await.is_ok();
        for (poll, is_suspended) in [(failed(QUERY_CANCELED), true), (failed(""), false)] {
            record_poll(&poll);
            assert!(may_log_in().await, "the query alone may be slow");
            assert_eq!(unless_blocked(async { failed("") }).await, failed(""));
            record_poll(&poll);
            assert_eq!(may_log_in().await, !is_suspended);
            record_poll(&Ok(()));
            assert!(may_log_in().await);
        }
    }
}
