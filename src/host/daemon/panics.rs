//! Decides whether a panic closes one connection or aborts the process.
//!
//! A panic aborts the process, because the other actors must not continue without the one that
//! failed. The exception is code that serves a REST or peer connection. It parses untrusted bytes,
//! largely in libraries, and owns no state that a decision depends on. It runs inside `catch` or
//! `contain`, where a panic unwinds and is logged.
//!
//! Such code must release its resources in destructors, and every lock that it takes must tolerate
//! poisoning. A task that it spawns is not covered unless it is wrapped too.
use std::cell::RefCell;
use std::panic::{AssertUnwindSafe, PanicHookInfo, catch_unwind};
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{LazyLock, Mutex, PoisonError};
use std::task::{Context, Poll};
use std::time::Instant;

use crate::fatal;
use crate::log::rate_limit::LogRateLimiter;

/// What the current thread is running.
enum Scope {
    /// Anything other than a connection.
    Process,
    Connection,
    /// A connection that has panicked, with the description of the panic.
    Unwinding(String),
}

thread_local! {
    static SCOPE: RefCell<Scope> = const { RefCell::new(Scope::Process) };
}

static CONTAINED: AtomicU64 = AtomicU64::new(0);
static LOGGED: LazyLock<Mutex<LogRateLimiter>> = LazyLock::new(Mutex::default);

/// Makes panics abort the process, except in a connection. `before_abort` may print more context.
pub fn install_hook(before_abort: fn()) {
    let print = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        if !begin_unwinding(panic) {
            fatal::arm_exit_alarm();
            print(panic);
            before_abort();
            std::process::abort();
        }
    }));
}

/// Records the panic and returns true if it will be caught. Nothing is logged here, because the
/// thread may hold a lock of the logger.
fn begin_unwinding(panic: &PanicHookInfo<'_>) -> bool {
    let recorded = SCOPE.try_with(|scope| {
        let is_contained = matches!(*scope.borrow(), Scope::Connection);
        if is_contained {
            scope.replace(Scope::Unwinding(describe(panic)));
        }
        is_contained
    });
    recorded.unwrap_or(false)
}

/// Describes a panic. Omits a formatted message, which may quote a password from the request.
fn describe(panic: &PanicHookInfo<'_>) -> String {
    let location = panic.location().map(ToString::to_string).unwrap_or_default();
    match panic.payload().downcast_ref::<&str>() {
        Some(message) => format!("panicked at {location}: {message}"),
        None => format!("panicked at {location}"),
    }
}

/// Runs `work`, and returns `None` if it panics. `subject` names the work in the log.
pub(crate) fn catch<T>(subject: &str, work: impl FnOnce() -> T) -> Option<T> {
    let outer = SCOPE.replace(Scope::Connection);
    let result = catch_unwind(AssertUnwindSafe(work));
    let inner = SCOPE.replace(outer);
    if result.is_err() {
        CONTAINED.fetch_add(1, Ordering::Relaxed);
        let description = match &inner {
            Scope::Unwinding(description) => description.as_str(),
            _ => "panicked",
        };
        let line = format!("{subject} was dropped because its handler {description}");
        let mut logged = LOGGED.lock().unwrap_or_else(PoisonError::into_inner);
        if logged.is_due(&line, Instant::now()) {
            tracing::error!("{line}; the node keeps running; please report this bug");
        }
    }
    result.ok()
}

/// Like [`catch`], for a future. A panic in its destructor is caught too.
pub(crate) fn contain<F: Future>(subject: &'static str, future: F) -> Contained<F> {
    Contained { subject, future: Some(Box::pin(future)) }
}

/// Returns the number of panics that this process has survived.
#[cfg(feature = "testing")]
pub(crate) fn contained() -> u64 {
    CONTAINED.load(Ordering::Relaxed)
}

pub(crate) struct Contained<F> {
    subject: &'static str,
    /// `None` only during the drop.
    future: Option<Pin<Box<F>>>,
}

impl<F: Future> Future for Contained<F> {
    type Output = Option<F::Output>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let Contained { subject, future: Some(future) } = self.get_mut() else {
            return Poll::Ready(None);
        };
        let polled = catch(subject, || future.as_mut().poll(context));
        polled.map_or(Poll::Ready(None), |polled| polled.map(Some))
    }
}

impl<F> Drop for Contained<F> {
    fn drop(&mut self) {
        let future = self.future.take();
        catch(self.subject, || drop(future));
    }
}

#[cfg(test)]
pub(crate) mod tests;
