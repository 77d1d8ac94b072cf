//! Tracks clients that repeatedly check whether this node is the leader, as load balancers do.
//! `surus ctl doctor` compares the members' observations, because a member that a load balancer
//! does not check receives no clients when it becomes the leader.
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use actix_web::{HttpRequest, web};
use serde_json::{Value, json};

use crate::rest_client::NOT_A_BALANCER;

/// A load balancer checks at least twice within this window.
const WINDOW: Duration = Duration::from_secs(60);
const ADDRESSES_MAX: usize = 100;

/// Times of the last two requests from an address.
struct RequestTimes {
    before: Option<Instant>,
    last: Instant,
}

struct Observations {
    /// The time at which tracking started.
    since: Instant,
    by_address: BTreeMap<IpAddr, RequestTimes>,
}

/// The observed load balancers, by address.
pub struct Balancers(Mutex<Observations>);

impl Default for Balancers {
    fn default() -> Balancers {
        Balancers::since(Instant::now())
    }
}

impl Balancers {
    fn since(since: Instant) -> Balancers {
        Balancers(Mutex::new(Observations { since, by_address: BTreeMap::new() }))
    }

    /// Returns the tracker of the listener that received this request.
    pub fn of(request: &HttpRequest) -> Option<&web::Data<Balancers>> {
        request.app_data()
    }

    /// Records a request. `segment` is the first segment of its path.
    pub fn record(&self, request: &HttpRequest, segment: &str) {
        let client = request.peer_addr().map(|at| at.ip().to_canonical());
        let is_balancer = is_leader_check(segment) && request.query_string() != NOT_A_BALANCER;
        if let Some(client) = client.filter(|_| is_balancer) {
            self.record_at(client, Instant::now());
        }
    }

    fn record_at(&self, client: IpAddr, now: Instant) {
        let mut observations = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        observations.evict_if_full(client);
        let times = observations
            .by_address
            .entry(client)
            .or_insert(RequestTimes { before: None, last: now });
        if times.last < now {
            *times = RequestTimes { before: Some(times.last), last: now };
        }
    }

    /// Returns each load balancer's address and the interval between its last two requests. Returns
    /// null until a full window has been observed.
    pub fn report(&self) -> Value {
        self.report_at(Instant::now())
    }

    fn report_at(&self, now: Instant) -> Value {
        let observations = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if now < observations.since + WINDOW {
            return Value::Null;
        }
        let balancers = observations.by_address.iter().filter_map(|(address, times)| {
            let interval = times.last - times.before?;
            let is_balancer = interval <= WINDOW && now <= times.last + WINDOW;
            is_balancer
                .then(|| json!({"address": address, "every_ms": interval.as_millis() as u64}))
        });
        balancers.collect()
    }
}

impl Observations {
    /// Evicts the least recently seen address if there is no capacity for `client`.
    fn evict_if_full(&mut self, client: IpAddr) {
        if self.by_address.len() < ADDRESSES_MAX || self.by_address.contains_key(&client) {
            return;
        }
        let oldest = self.by_address.iter().min_by_key(|(_, times)| times.last).map(|(at, _)| *at);
        if let Some(oldest) = oldest {
            self.by_address.remove(&oldest);
        }
    }
}

/// Returns true for the paths that are used to find the writable server.
fn is_leader_check(segment: &str) -> bool {
    let has = |word: &&str| segment.contains(*word);
    segment.is_empty()
        || segment != "leader-changes"
            && ["leader", "master", "primary", "read-write"].iter().any(has)
}

#[cfg(test)]
mod tests {
    use actix_web::test::TestRequest;

    use super::*;
    use crate::rest::answer;
    use crate::rest::handle::Handle;

    fn report(balancers: &Balancers, at: Instant) -> Option<Vec<String>> {
        let rows = balancers.report_at(at);
        let address = |row: &Value| format!("{} {}", row["address"], row["every_ms"]);
        rows.as_array().map(|rows| rows.iter().map(address).collect())
    }

    /// Spec: CON-18.
    #[test]
    fn client_that_polls_repeatedly_is_a_balancer() {
        let start = Instant::now();
        let balancers = Balancers::since(start);
        let after = |s: u64| start + Duration::from_secs(s);
        let poll = |last: u8, s: u64| balancers.record_at([10, 0, 0, last].into(), after(s));
        for s in [50, 52, 54] {
            poll(9, s);
        }
        poll(8, 55);
        assert_eq!(report(&balancers, after(59)), None, "the first window is not complete");
        assert_eq!(report(&balancers, after(60)), Some(vec!["\"10.0.0.9\" 2000".into()]));
        assert_eq!(
            report(&balancers, after(115)),
            Some(vec![]),
            "the balancer has stopped polling"
        );
    }

    /// Otherwise `doctor` would skip exactly the member that no load balancer checks (CON-18).
    #[test]
    fn member_without_requests_reports_empty_list() {
        let start = Instant::now();
        assert_eq!(report(&Balancers::since(start), start + WINDOW), Some(vec![]));
    }

    /// Spec: CON-18.
    #[tokio::test]
    async fn health_check_is_recorded() {
        let file = "scope: s\nname: n\nraft: {data_dir: /r, self_addr: '127.0.0.1:1'}\n\
                    restapi: {listen: 'h:1'}\n";
        let balancers = web::Data::new(Balancers::default());
        let client = IpAddr::from([10, 0, 0, 9]);
        let request = TestRequest::with_uri("/primary").peer_addr((client, 5).into());
        let request = request.app_data(balancers.clone()).to_http_request();
        answer(&request, &Handle::fake(file), "primary").await;
        let observations = balancers.get_ref().0.lock().expect("no thread panics");
        assert!(observations.by_address.contains_key(&client));
    }

    #[test]
    fn only_leader_checks_are_tracked() {
        let of = ["", "primary", "read-write", "replica", "leader-changes", "health"];
        assert_eq!(of.map(is_leader_check), [true, true, true, false, false, false]);
    }

    #[test]
    fn oldest_address_is_evicted_at_capacity() {
        let (balancers, start) = (Balancers::default(), Instant::now());
        for n in 0..=ADDRESSES_MAX as u16 {
            let client = IpAddr::from([0xfd00, 0, 0, n, 0, 0, 0, 1]);
            balancers.record_at(client, start + Duration::from_millis(n.into()));
        }
        let observations = balancers.0.lock().expect("no thread panics");
        assert_eq!(observations.by_address.len(), ADDRESSES_MAX);
        assert!(
            !observations.by_address.contains_key(&IpAddr::from([0xfd00, 0, 0, 0, 0, 0, 0, 1]))
        );
    }

    #[test]
    fn polling_by_ctl_is_not_recorded() {
        let recorded = |uri: &str| {
            let request = actix_web::test::TestRequest::with_uri(uri)
                .peer_addr(([192, 0, 2, 1], 50_000).into());
            let balancers = Balancers::default();
            balancers.record(&request.to_http_request(), "primary");
            balancers.0.into_inner().expect("no panic").by_address.len()
        };
        assert_eq!((recorded("/primary"), recorded(&format!("/primary?{NOT_A_BALANCER}"))), (1, 0));
    }
}
