//! Compares the direct decoding of `pg_control` with the output of pg_controldata.
use surus_host::postgres::Server;
use surus_pure::operation::StopMode;
use surus_pure::postgres::delta::control_file::{PATH, summary};
use surus_pure::postgres::format::controldata::Control;

use super::harness::{Fixture, LONG};

async fn assert_same_as_pg_controldata(server: &Server) {
    let read = || std::fs::read(server.data_dir.join(PATH)).expect("the control file exists");
    // A running server may update the file between the two readings.
    let (file, all) = loop {
        let (file, all) = (read(), server.control().await);
        if file == read() {
            break (file, all.expect("pg_controldata succeeds"));
        }
    };
    let expected = Control { catalog_version: String::new(), checksums: false, ..all };
    assert_eq!(summary(&file), Some(expected));
}

#[tokio::test]
async fn summary_of_standby_and_primary_matches_pg_controldata() {
    let Some(mut fixture) = Fixture::new() else { return };
    let primary = fixture.primary("one").await;
    let standby = fixture.replica("two", &primary).await;
    assert_same_as_pg_controldata(&primary).await;
    primary.stop(StopMode::Fast, Some(LONG)).await.expect("stop");
    assert_same_as_pg_controldata(&primary).await;
    assert_same_as_pg_controldata(&standby).await;
}
