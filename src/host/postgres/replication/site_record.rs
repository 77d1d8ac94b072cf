//! Reads the record of another site, and announces this site to it. Both use a replication
//! connection, which the other site must admit anyway.
use std::time::Duration;

use crate::postgres::Server;
use crate::postgres::process::command::quoted;
use crate::postgres::provision::basebackup::Remote;
use crate::postgres::replication::identify_system::{UNDEFINED_OBJECT, parse_probe};
use surus_pure::cluster::standby_cluster::site_record::{PARAMETER, SiteRecord};
use surus_pure::cluster::standby_cluster::survey::Answer;
use surus_pure::problem::Problem;

impl Server {
    /// Queries the server at `from` for its site's record.
    pub(crate) async fn read_site_record(&self, from: &Remote) -> Result<Answer, Problem> {
        self.write_passfile(&from.passfile).await?;
        let show = format!("SHOW {PARAMETER}");
        let queries =
            ["IDENTIFY_SYSTEM", "SHOW server_version_num", "SHOW transaction_read_only", &show];
        let program = self.psql_command_for_all(from, &queries).args(["-v", "VERBOSITY=verbose"]);
        let output = program.run_any(&mut |_, _| true).await?;
        let is_undefined = output.code != 0 && quoted(&output.tail).contains(UNDEFINED_OBJECT);
        let output = if is_undefined { output } else { output.successful("psql")? };
        let probe = parse_probe(&output.stdout)?;
        Ok(Answer {
            system_identifier: probe.lineage.system_identifier,
            accepts_writes: probe.accepts_writes,
            record: output.stdout.lines().nth(3).and_then(SiteRecord::parse),
        })
    }

    /// Keeps a connection with the application name `name` open, until the future is dropped or
    /// `limit` has passed. The name must not need quotes.
    pub(crate) async fn announce(
        &self,
        to: &Remote,
        name: &str,
        limit: Duration,
    ) -> Result<(), Problem> {
        self.write_passfile(&to.passfile).await?;
        let conninfo = format!("{} application_name={name}", to.conninfo);
        let program = self.psql_command_for_all(&Remote { conninfo, ..to.clone() }, &[]);
        let program = program.args(["-f", "-"]).input("IDENTIFY_SYSTEM \\watch 1\n")?;
        program.timeout(limit).run().await.map(|_| ())
    }
}
