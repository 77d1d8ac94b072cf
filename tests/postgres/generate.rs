//! Tests `patroni --generate-config` against an unmanaged server.
use std::os::unix::process::CommandExt;
use std::process::Command;

use surus_host::postgres::postmaster::start::Ready;

use crate::harness::{Fixture, LONG, files};

/// Spec: CL-7.
#[tokio::test]
async fn config_is_generated_from_running_server() {
    let Some(mut fixture) = Fixture::new() else { return };
    let server = fixture.server("old");
    let to = server.connection.clone();
    server.initdb(&[], "boss", to.password.as_ref()).await.expect("initdb");
    server.start(&files(&server, None), LONG, Ready::ReadWrite).await.expect("the server starts");
    let file = fixture.dir.path().join("surus.yml");
    let dsn = format!("host=127.0.0.1 port={} user=boss", to.port);
    let mut patroni = Command::new(env!("CARGO_BIN_EXE_surus"));
    patroni.arg0("patroni").args(["--generate-config", "--dsn", &dsn]).arg(&file);
    let output =
        patroni.env("PGPASSWORD", &to.password.expect("one").0).output().expect("the command runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let generated = std::fs::read_to_string(&file).expect("the file");
    for part in [server.data_dir.to_str().expect("text"), &format!("FIXME_ADDRESS:{}", to.port)] {
        assert!(generated.contains(part), "{part} in {generated}");
    }
    assert!(
        generated.contains("log_statement: all"),
        "the value comes from the server, not from Surus's session override: {generated}"
    );
}
