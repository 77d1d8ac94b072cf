//! Controls a headless Chromium through chromedriver's WebDriver interface.
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::harness::cluster::wait_until;
use crate::harness::{http, process};
use crate::ports::free_ports;
use crate::prerequisite::require;

const ARGUMENTS: [&str; 12] = [
    "--headless",
    "--window-size=1280,1000",
    "--disable-gpu",
    "--disable-dev-shm-usage",
    // The sandbox does not work for root.
    "--no-sandbox",
    // The browser makes no requests of its own, and cannot resolve any host name.
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-extensions",
    "--disable-sync",
    "--no-first-run",
    "--no-proxy-server",
    "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
];

/// WebDriver's codes of the keys that move a slider.
pub const HOME: &str = "\u{e011}";
pub const RIGHT: &str = "\u{e014}";

pub struct Browser {
    driver: Child,
    /// The URL of the WebDriver session.
    session: String,
    /// Contains all files of the browser, and identifies its processes.
    dir: TempDir,
}

impl Browser {
    /// Starts the browser. Returns `None` if the test is skipped.
    pub fn start() -> Option<Browser> {
        let (dir, port) = (tempfile::tempdir().expect("a directory"), free_ports(1)[0]);
        let mut command = Command::new("chromedriver");
        command.arg(format!("--port={port}")).stdin(Stdio::null()).current_dir(&dir);
        command.env("HOME", dir.path().join("")).env("TMPDIR", dir.path());
        let driver = require("chromium", command.spawn())?;
        let at = format!("127.0.0.1:{port}");
        let mut browser = Browser { driver, session: format!("http://{at}/session"), dir };
        wait_until("chromedriver", 60, || http::get(&at, "/status").is_some());
        let options = json!({"args": ARGUMENTS, "browserStartupTimeout": 180_000});
        let wanted =
            json!({"goog:chromeOptions": options, "goog:loggingPrefs": {"browser": "ALL"}});
        let session = browser.post("", &json!({"capabilities": {"alwaysMatch": wanted}}));
        browser.session += &format!("/{}", session["sessionId"].as_str().expect("a session"));
        Some(browser)
    }

    #[track_caller]
    fn post(&self, path: &str, body: &Value) -> Value {
        let config = ureq::Agent::config_builder().http_status_as_error(false).proxy(None);
        let agent = config.timeout_global(Some(Duration::from_secs(240))).build().new_agent();
        let sent = agent.post(format!("{}{path}", self.session)).send(body.to_string());
        let (code, text) = http::status_and_body(sent).expect("chromedriver responds");
        assert_eq!(code, 200, "{path} {body}: {text}");
        serde_json::from_str::<Value>(&text).expect("JSON")["value"].take()
    }

    pub fn open(&self, url: &str) {
        self.post("/url", &json!({ "url": url }));
    }

    /// Runs the body of a function in the page, and returns its result.
    #[track_caller]
    pub fn run(&self, script: &str, arguments: &[&str]) -> Value {
        self.post("/execute/sync", &json!({"script": script, "args": arguments}))
    }

    /// Returns the text of each element that matches the selector.
    pub fn texts(&self, selector: &str) -> Vec<String> {
        let script = "return [...document.querySelectorAll(arguments[0])].map(e => e.textContent)";
        serde_json::from_value(self.run(script, &[selector])).expect("a list of texts")
    }

    /// Waits until an element matches the selector.
    #[track_caller]
    pub fn wait_for(&self, selector: &str) {
        wait_until(selector, 90, || !self.texts(selector).is_empty());
    }

    pub fn click(&self, selector: &str) {
        self.wait_for(selector);
        let script = "document.querySelector(arguments[0])\
                      .dispatchEvent(new MouseEvent('click', {bubbles: true}))";
        self.run(script, &[selector]);
    }

    /// Focuses an element and presses a key.
    pub fn press(&self, selector: &str, key: &str) {
        let found = self.post("/element", &json!({"using": "css selector", "value": selector}));
        let id = found.as_object().and_then(|found| found.values().next()?.as_str());
        self.post(&format!("/element/{}/value", id.expect("an element")), &json!({ "text": key }));
    }

    /// Returns the messages that the console has received since the last call.
    pub fn console(&self) -> Value {
        self.post("/se/log", &json!({"type": "browser"}))
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        process::kill_all(self.dir.path());
        self.driver.kill().ok();
        self.driver.wait().ok();
    }
}
