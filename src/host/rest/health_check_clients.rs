//! Tracks clients that repeatedly check whether this node is the leader, as load balancers do.
//! `surus ctl doctor` compares the members' observations, because a member that a load balancer
//! does not check receives no clients when it becomes the leader.
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use actix_web::{HttpRequest, web};
use serde_json::{Value, json};

/// A load balancer checks at least twice within this window.
const WINDOW: Duration = Duration::from_secs(60);
/// Maximum number of tracked addresses.
const ADDRESSES_MAX: usize = 100;

/// Times of the last two requests from an address.
struct Asked {
    before: Option<Instant>,
    last: Instant,
}

struct Seen {
    /// The time at which tracking started.
    since: Instant,
    by_address: BTreeMap<IpAddr, Asked>,
}

/// The observed load balancers, by address.
pub struct Balancers(Mutex<Seen>);

impl Default for Balancers {
    fn default() -> Balancers {
        Balancers::since(Instant::now())
    }
}

impl Balancers {
    fn since(since: Instant) -> Balancers {
        Balancers(Mutex::new(Seen { since, by_address: BTreeMap::new() }))
    }

    /// Returns the tracker of the listener that received this request.
    pub fn of(request: &HttpRequest) -> Option<&web::Data<Balancers>> {
        request.app_data()
    }

    /// Records a request. `segment` is the first segment of its path.
    pub fn note(&self, request: &HttpRequest, segment: &str) {
        let client = request.peer_addr().map(|at| at.ip().to_canonical());
        if let Some(client) = client.filter(|_| asks_who_leads(segment)) {
            self.note_at(client, Instant::now());
        }
    }

    fn note_at(&self, client: IpAddr, now: Instant) {
        let mut seen = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        seen.make_room(client);
        let asked = seen.by_address.entry(client).or_insert(Asked { before: None, last: now });
        if asked.last < now {
            *asked = Asked { before: Some(asked.last), last: now };
        }
    }

    /// Returns each load balancer's address and the interval between its last two requests. Returns
    /// null until a full window has been observed.
    pub fn shown(&self) -> Value {
        self.shown_at(Instant::now())
    }

    fn shown_at(&self, now: Instant) -> Value {
        let seen = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if now < seen.since + WINDOW {
            return Value::Null;
        }
        let balancers = seen.by_address.iter().filter_map(|(address, asked)| {
            let every = asked.last - asked.before?;
            let is_one = every <= WINDOW && now <= asked.last + WINDOW;
            is_one.then(|| json!({"address": address, "every_ms": every.as_millis() as u64}))
        });
        balancers.collect()
    }
}

impl Seen {
    /// Evicts the least recently seen address if there is no capacity for `client`.
    fn make_room(&mut self, client: IpAddr) {
        if self.by_address.len() < ADDRESSES_MAX || self.by_address.contains_key(&client) {
            return;
        }
        let oldest = self.by_address.iter().min_by_key(|(_, asked)| asked.last).map(|(at, _)| *at);
        if let Some(oldest) = oldest {
            self.by_address.remove(&oldest);
        }
    }
}

/// Returns true for the paths that are used to find the writable server.
fn asks_who_leads(segment: &str) -> bool {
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

    fn shown(balancers: &Balancers, at: Instant) -> Option<Vec<String>> {
        let rows = balancers.shown_at(at);
        let address = |row: &Value| format!("{} {}", row["address"], row["every_ms"]);
        rows.as_array().map(|rows| rows.iter().map(address).collect())
    }

    /// Spec: CON-18.
    #[test]
    fn client_that_polls_repeatedly_is_a_balancer() {
        let begin = Instant::now();
        let balancers = Balancers::since(begin);
        let after = |s: u64| begin + Duration::from_secs(s);
        let ask = |last: u8, s: u64| balancers.note_at([10, 0, 0, last].into(), after(s));
        for s in [50, 52, 54] {
            ask(9, s);
        }
        ask(8, 55);
        assert_eq!(shown(&balancers, after(59)), None, "the first window is not complete");
        assert_eq!(shown(&balancers, after(60)), Some(vec!["\"10.0.0.9\" 2000".into()]));
        assert_eq!(shown(&balancers, after(115)), Some(vec![]), "the balancer has stopped polling");
    }

    /// Otherwise `doctor` would skip exactly the member that no load balancer checks (CON-18).
    #[test]
    fn member_without_requests_reports_empty_list() {
        let begin = Instant::now();
        assert_eq!(shown(&Balancers::since(begin), begin + WINDOW), Some(vec![]));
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
        answer(&request, &Handle::made_up(file), "primary").await;
        let seen = balancers.get_ref().0.lock().expect("no thread panics");
        assert!(seen.by_address.contains_key(&client));
    }

    #[test]
    fn only_leader_checks_are_tracked() {
        let of = ["", "primary", "read-write", "replica", "leader-changes", "health"];
        assert_eq!(of.map(asks_who_leads), [true, true, true, false, false, false]);
    }

    #[test]
    fn oldest_address_is_evicted_at_capacity() {
        let (balancers, begin) = (Balancers::default(), Instant::now());
        for n in 0..=ADDRESSES_MAX as u16 {
            let client = IpAddr::from([0xfd00, 0, 0, n, 0, 0, 0, 1]);
            balancers.note_at(client, begin + Duration::from_millis(n.into()));
        }
        let seen = balancers.0.lock().expect("no thread panics");
        assert_eq!(seen.by_address.len(), ADDRESSES_MAX);
        assert!(!seen.by_address.contains_key(&IpAddr::from([0xfd00, 0, 0, 0, 0, 0, 0, 1])));
    }
}
