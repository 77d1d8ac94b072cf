//! Tests the sidecar against one fake server, which acts as the member and as the API server.
use std::collections::BTreeMap;
use std::io::Write;
use std::net::TcpListener;
use std::sync::{Arc, Mutex, MutexGuard};

use serde_json::{Value, json};
use tempfile::TempDir;

use super::*;

const SERVICE: &str = "/api/v1/namespaces/db/services/main-rw";
const POD: &str = "/api/v1/namespaces/db/pods/main-0";
const STATEFUL_SET: &str = "/apis/apps/v1/namespaces/db/statefulsets/main";
const REVISION: &str = "/apis/apps/v1/namespaces/db/controllerrevisions/new";
const POD_NAME: &str = "statefulset.kubernetes.io/pod-name";

#[derive(Default)]
struct World {
    /// The member's role and the health check that it passes. `None` if it does not respond.
    member: Option<(&'static str, &'static str)>,
    selected: Option<String>,
    label: Option<String>,
    version: u64,
    token: &'static str,
    /// The status of every response of the API server.
    refusal: Option<u16>,
    /// Runs once, after the next read of an object.
    after_read: Option<fn(&mut World)>,
    reads: usize,
    has_quorum: bool,
    /// Further objects by their paths. They can be read and deleted.
    objects: BTreeMap<String, Value>,
}

impl World {
    fn respond(&mut self, request: &str) -> Option<(u16, Value)> {
        let mut words = request.split([' ', '?']);
        let (method, path) = (words.next()?, words.next()?);
        if !path.starts_with("/api") {
            let (role, passes) = self.member?;
            let body = json!({"role": role, "surus": {"quorum": self.has_quorum}});
            return Some((if path == passes { 200 } else { 503 }, body));
        }
        if ![SERVICE, POD].contains(&path) || self.objects.contains_key(path) {
            return Some(self.read_or_delete(method, path, request));
        }
        let is_known = request.contains(&format!(": Bearer {}\r\n", self.token));
        if let Some(code) = self.refusal.or((!is_known).then_some(401)) {
            return Some((code, json!({"message": "refused"})));
        }
        if method == "GET" {
            let metadata = json!({
                "resourceVersion": self.version.to_string(), "labels": {"surus/role": self.label},
            });
            let body =
                json!({"metadata": metadata, "spec": {"selector": {POD_NAME: self.selected}}});
            self.reads += 1;
            self.after_read.take().into_iter().for_each(|event| event(self));
            return Some((200, body));
        }
        let patch: Value = serde_json::from_str(request.split_once("\r\n\r\n")?.1).ok()?;
        let version = patch["metadata"]["resourceVersion"].as_str();
        if version.is_some_and(|version| version != self.version.to_string()) {
            return Some((409, json!({})));
        }
        let text = |value: &Value| value.as_str().map(str::to_owned);
        match path {
            SERVICE => self.selected = text(&patch["spec"]["selector"][POD_NAME]),
            _ => self.label = text(&patch["metadata"]["labels"]["surus/role"]),
        }
        self.version += 1;
        Some((200, json!({})))
    }

    fn read_or_delete(&mut self, method: &str, path: &str, request: &str) -> (u16, Value) {
        let Some(mut object) = self.objects.get(path).cloned() else { return (404, json!({})) };
        object["metadata"]["resourceVersion"] = json!("7");
        if method == "DELETE" {
            assert!(request.ends_with(r#"{"preconditions":{"resourceVersion":"7"}}"#), "{request}");
            self.objects.remove(path);
        }
        (200, object)
    }
}

struct Fixture {
    world: Arc<Mutex<World>>,
    credentials: TempDir,
    member: Member,
    api: Api,
    selector: Selector,
}

const PRIMARY: Option<(&str, &str)> = Some(("primary", "/primary"));
const REPLICA: Option<(&str, &str)> = Some(("replica", "/replica"));

impl Fixture {
    fn new(member: Option<(&'static str, &'static str)>, selected: Option<&str>) -> Fixture {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let address = listener.local_addr().expect("the listener is bound").to_string();
        let selected = selected.map(str::to_owned);
        let world =
            Arc::new(Mutex::new(World { member, selected, token: "one", ..World::default() }));
        let shared = world.clone();
        thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                let request = crate::ctl::testing::request(&mut stream);
                let response = shared.lock().expect("no panic").respond(&request);
                let Some((code, body)) = response else { continue };
                write!(stream, "HTTP/1.1 {code} X\r\nConnection: close\r\n\r\n{body}").ok();
            }
        });
        let credentials = TempDir::new().expect("a directory");
        std::fs::write(credentials.path().join("token"), "one\n").expect("written");
        let api = Api::new(&format!("http://{address}"), credentials.path(), "db");
        let selector = Selector { service: Object::service("main-rw"), pod: "main-0".into() };
        Fixture { world, credentials, member: Member::at(&address), api, selector }
    }

    fn world(&self) -> MutexGuard<'_, World> {
        self.world.lock().expect("no panic")
    }

    fn follower(&self) -> Follower<'_, Selector> {
        Follower::new(&self.selector, &self.member, &self.api)
    }

    fn selected(&self) -> Option<String> {
        self.world().selected.clone()
    }
}

#[test]
fn selector_follows_role() {
    let cases = [
        (PRIMARY, None, Some("main-0")),
        (PRIMARY, Some("main-1"), Some("main-0")),
        (Some(("standby_leader", "/standby-leader")), Some("none"), Some("main-0")),
        (REPLICA, Some("main-0"), Some("none")),
        (Some(("uninitialized", "")), Some("main-0"), Some("none")),
        (REPLICA, Some("main-1"), Some("main-1")),
        // A suspended primary and a frozen daemon may continue. A second primary gets no clients.
        (Some(("primary", "")), Some("main-0"), Some("main-0")),
        (None, Some("main-0"), Some("main-0")),
        (Some(("primary", "")), Some("main-1"), Some("main-1")),
        (Some(("standby_leader", "")), Some("main-1"), Some("main-1")),
    ];
    for (member, before, after) in cases {
        let fixture = Fixture::new(member, before);
        fixture.follower().round(Instant::now());
        assert_eq!(fixture.selected().as_deref(), after, "{member:?} with {before:?}");
    }
}

#[test]
fn former_primary_does_not_take_service_back() {
    let demoted: fn(&mut World) = |world| world.member = REPLICA;
    let overtaken: fn(&mut World) = |world| world.version += 1;
    for event in [demoted, overtaken] {
        let fixture = Fixture::new(PRIMARY, Some("main-1"));
        fixture.world().after_read = Some(event);
        let (mut follower, now) = (fixture.follower(), Instant::now());
        follower.round(now);
        assert_eq!((fixture.selected().as_deref(), &follower.error), (Some("main-1"), &None));
        fixture.world().member = PRIMARY;
        follower.round(now);
        assert_eq!(fixture.selected().as_deref(), Some("main-0"), "the next round tries again");
    }
}

#[test]
fn unchanged_role_is_compared_periodically_with_current_token() {
    let fixture = Fixture::new(PRIMARY, Some("main-0"));
    let (mut follower, now) = (fixture.follower(), Instant::now());
    follower.round(now);
    fixture.world().selected = None;
    follower.round(now + POLL_INTERVAL);
    assert_eq!(fixture.world().reads, 1);
    fixture.world().token = "two";
    std::fs::write(fixture.credentials.path().join("token"), "two").expect("written");
    follower.round(now + COMPARE_INTERVAL);
    assert_eq!(fixture.selected().as_deref(), Some("main-0"));
}

#[test]
fn refusal_is_reported_with_remedy_until_it_ends() {
    let fixture = Fixture::new(PRIMARY, None);
    let mut follower = fixture.follower();
    let cases =
        [(401, "new token"), (403, "RoleBinding"), (404, "create it"), (500, "500: refused")];
    for (code, remedy) in cases {
        fixture.world().refusal = Some(code);
        assert_eq!(follower.round(Instant::now()), RETRY_INTERVAL);
        let error = follower.error.clone().unwrap_or_default();
        assert!(error.contains("Service main-rw") && error.contains(remedy), "{error}");
    }
    fixture.world().refusal = None;
    follower.round(Instant::now());
    assert_eq!((fixture.selected().as_deref(), follower.error), (Some("main-0"), None));
}

#[test]
fn invalid_token_is_not_logged() {
    let fixture = Fixture::new(PRIMARY, None);
    std::fs::write(fixture.credentials.path().join("token"), "zebra\n1").expect("written");
    let mut follower = fixture.follower();
    follower.round(Instant::now());
    let error = follower.error.unwrap_or_default();
    assert!(error.contains("does not contain a token") && !error.contains("zebra"), "{error}");
}

#[test]
fn pod_has_label_while_member_is_replica() {
    let fixture = Fixture::new(None, None);
    let label = ReplicaLabel { pod: Object::pod("main-0") };
    let mut follower = Follower::new(&label, &fixture.member, &fixture.api);
    for (member, expected) in [(REPLICA, Some("replica")), (None, Some("replica")), (PRIMARY, None)]
    {
        fixture.world().member = member;
        follower.round(Instant::now());
        assert_eq!(fixture.world().label.as_deref(), expected, "{member:?}");
    }
}

#[test]
fn outdated_pods_that_do_not_run_are_deleted_without_quorum() {
    let at = |hour: u8| format!("2027-01-01T0{hour}:00:00Z");
    let unready = json!([{"type": "Ready", "status": "False", "lastTransitionTime": at(3)}]);
    let daemon = |state: &str| {
        json!({"phase": "Running", "conditions": unready, "containerStatuses": [
            {"name": "backup", "state": {"running": {}}}, {"name": "postgres", "state": {state: {}}},
        ]})
    };
    let init = json!({"phase": "Pending", "initContainerStatuses": [{"state": {"running": {}}}]});
    // The pod main-1 does not exist, and main-2 is the sidecar's own.
    let pods = [
        (0, "new", json!({"phase": "Pending"})),
        (2, "new", daemon("running")),
        (3, "old", json!({"phase": "Pending"})),
        (4, "old", daemon("waiting")),
        (5, "old", daemon("running")),
        (6, "old", init),
        (7, "old", json!({"phase": "Unknown", "conditions": unready})),
        (8, "new", daemon("waiting")),
    ];
    let path = |number: &u8| format!("/api/v1/namespaces/db/pods/main-{number}");
    let wait = Duration::from_millis(surus_pure::stuck_pods::QUORUM_WAIT_MS);
    let created = |hour: u8| json!({"creationTimestamp": at(hour)});
    let mut reused = created(0);
    reused["managedFields"] = json!([{"fieldsV1": {"f:revision": {}}, "time": at(4)}]);
    // `None` means that the sidecar only names the command.
    for (member, has_quorum, observed, update, expected) in [
        (REPLICA, false, 2, created(4), Some(vec![3, 4])),
        (REPLICA, false, 2, reused, Some(vec![3, 4])),
        (REPLICA, false, 2, created(2), None),
        (REPLICA, false, 2, json!({}), None),
        (REPLICA, true, 2, created(4), Some(vec![])),
        (None, false, 2, created(4), Some(vec![])),
        (REPLICA, false, 1, created(4), Some(vec![])),
    ] {
        let fixture = Fixture::new(member, None);
        fixture.world().has_quorum = has_quorum;
        let set = json!({"metadata": {"generation": 2}, "spec": {"replicas": 9},
            "status": {"observedGeneration": observed, "updateRevision": "new"}});
        fixture.world().objects.insert(STATEFUL_SET.into(), set);
        fixture.world().objects.insert(REVISION.into(), json!({"metadata": update}));
        for (number, revision, status) in &pods {
            let mut metadata = created(1);
            metadata["labels"] = json!({"controller-revision-hash": revision});
            let pod = json!({"metadata": metadata, "status": status});
            fixture.world().objects.insert(path(number), pod);
        }
        let deleted = || -> Vec<u8> {
            let numbers = pods.iter().map(|pod| pod.0);
            numbers.filter(|it| !fixture.world().objects.contains_key(&path(it))).collect()
        };
        let mut task = StuckPods::new("main-2", &fixture.member, &fixture.api);
        let start = Instant::now();
        assert_eq!(task.round(start), Ok(()));
        assert!(deleted().is_empty());
        let command = "`kubectl delete pod --namespace db main-3 main-4`";
        let advised = task.round(start + wait).err().map(|it| it.to_string().contains(command));
        assert_eq!(advised, expected.is_none().then_some(true), "{update}");
        assert_eq!(deleted(), expected.unwrap_or_default(), "{member:?} {has_quorum} {update}");
    }
}
