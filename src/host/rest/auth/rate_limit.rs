//! Limits the number of requests per address and second (SEC-41).
//!
//! Excess requests are refused, except for health checks, which are only delayed. The load
//! balancers of a whole site may share one address, and a refusal would make them consider the
//! primary down. Health checks are counted separately, so they never cause a command from the same
//! address to be refused.
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use actix_web::http::Method;
use actix_web::{HttpRequest, web};

use super::access;
use crate::rest::handle::Handle;
use crate::rest::reply::Reply;
use crate::rest::segment;
use crate::rest::server::connection_limit::network_of;
use surus_pure::api::auth::roles::depends_on_login;

/// Maximum requests per second from one address or IPv6 network. It applies separately to health
/// checks and to all other requests.
const MAX: u32 = 100;
const SECOND: Duration = Duration::from_secs(1);
/// Delay of a response beyond the limit. A health check is still answered within 50 ms (SEC-43).
const DELAY: Duration = Duration::from_millis(40);
const REFUSED: &str =
    "more than 100 requests came from this address within a second; wait one second and retry";

/// First path segments that operators and monitoring systems read, but load balancers do not. Reads
/// that depend on authentication are classified separately.
const DATA_SEGMENTS: [&str; 8] =
    ["cluster", "history", "leader-changes", "members", "metrics", "replica-build", "tokens", "ui"];

#[derive(Default)]
struct Counted {
    /// Start of the current second, or `None` before the first request.
    since: Option<Instant>,
    /// Request counts per address, for health checks (`true`) and for other requests.
    by_address: BTreeMap<(IpAddr, bool), u32>,
}

/// Counts requests by address.
#[derive(Default)]
pub struct Rates(Mutex<Counted>);

impl Rates {
    /// Counts a request. Returns true if its address has made too many of that kind in this second.
    fn is_too_fast(&self, address: IpAddr, may_be_check: bool, now: Instant) -> bool {
        let mut counted = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if counted.since.is_none_or(|since| now >= since + SECOND) {
            *counted = Counted { since: Some(now), by_address: BTreeMap::new() };
        }
        let from = network_of(address).unwrap_or(address);
        let count = counted.by_address.entry((from, may_be_check)).or_default();
        *count += 1;
        *count > MAX
    }
}

/// Delays a client that exceeds the rate limit, and refuses its requests except for health checks.
/// This host, the members and the addresses on the allowlist are exempt.
///
/// # Errors
/// Returns the response for a refused request.
pub async fn throttle(request: &HttpRequest, handle: &Handle) -> Result<(), Reply> {
    let Some(rates) = request.app_data::<web::Data<Rates>>() else { return Ok(()) };
    let Some(client) = request.peer_addr().map(|at| at.ip().to_canonical()) else { return Ok(()) };
    let segment = segment(request.path());
    let may_be_check = match *request.method() {
        Method::GET => !DATA_SEGMENTS.contains(&segment) && !depends_on_login("GET", segment),
        Method::HEAD | Method::OPTIONS => true,
        _ => false,
    };
    let is_too_fast = rates.is_too_fast(client, may_be_check, Instant::now());
    if !is_too_fast || access::is_preferred(client, handle) {
        return Ok(());
    }
    // Delay refusals too. Otherwise the client would only retry faster.
    tokio::time::sleep(DELAY).await;
    if may_be_check { Ok(()) } else { Err(Reply::text(429, REFUSED)) }
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use actix_web::test::TestRequest;

    use super::*;

    /// Spec: SEC-41.
    #[test]
    fn address_is_limited_to_100_requests_per_second() {
        let (rates, start) = (Rates::default(), Instant::now());
        let limited = |client: &str, ms: u64| {
            let client = client.parse().expect("an address");
            let at = start + Duration::from_millis(ms);
            (0..150).filter(|_| rates.is_too_fast(client, false, at)).count()
        };
        assert_eq!([limited("10.0.0.1", 0), limited("10.0.0.2", 999)], [50, 50]);
        assert_eq!([limited("10.0.0.1", 999), limited("10.0.0.1", 1000)], [150, 50]);
        assert_eq!(
            [limited("fd00::1", 1000), limited("fd00::2", 1000)],
            [50, 150],
            "both addresses are in one network"
        );
    }

    /// Returns the status code that refuses a request after its address has made the given numbers
    /// of health checks and other requests. The one-second window is set to outlast the test.
    async fn refused((method, path): (Method, &str), [checks, others]: [u32; 2]) -> Option<u16> {
        let file = "scope: s\nname: n\nraft: {data_dir: /r, self_addr: 127.0.0.1:2380}\n\
                    restapi: {listen: 127.0.0.1}\n";
        let (handle, rates) = (Handle::fake(file), web::Data::new(Rates::default()));
        let from = SocketAddr::from(([10, 0, 0, 1], 5));
        let later = Instant::now() + 3600 * SECOND;
        for (count, are_checks) in [(checks, true), (others, false)] {
            let limited = (0..count).filter(|_| rates.is_too_fast(from.ip(), are_checks, later));
            assert_eq!(limited.count() as u32, count.saturating_sub(MAX));
        }
        let request = TestRequest::with_uri(path).method(method).peer_addr(from);
        let request = request.app_data(rates).to_http_request();
        throttle(&request, &handle).await.err().map(|reply| reply.code)
    }

    /// Spec: SEC-41.
    #[tokio::test]
    async fn flood_is_refused_except_health_checks() {
        for (method, path, code) in [
            (Method::GET, "/primary", None),
            (Method::OPTIONS, "/cluster", None),
            (Method::GET, "/cluster?at=1", Some(429)),
            (Method::GET, "/dump", Some(429)),
            (Method::POST, "/switchover", Some(429)),
        ] {
            assert_eq!(refused((method, path), [MAX, MAX]).await, code, "{path}");
        }
    }

    /// A site's load balancers and its operators may share one address.
    /// Spec: SEC-41.
    #[tokio::test]
    async fn health_checks_do_not_use_up_command_quota() {
        assert_eq!(refused((Method::POST, "/switchover"), [2 * MAX, 0]).await, None);
    }
}
