//! Runs the method of a restore, and gives its result the member's configuration and WAL directory.
use surus_pure::config::CustomMethod;
use surus_pure::problem::Problem;

use crate::postgres::Server;
use crate::postgres::process::command::{Output, Program};
use crate::postgres::provision::initdb::bootstrap_arguments;

impl Server {
    /// Like [`Server::custom_bootstrap`], but the result has the member's configuration files and
    /// WAL directory before it is marked as restored.
    pub(crate) async fn restore_backup(
        &self,
        method: &CustomMethod,
        scope: &str,
    ) -> Result<Output, Problem> {
        let program = async {
            let (server, method, scope) = (self.clone(), method.clone(), scope.to_owned());
            self.held.changing(move || server.prepare_method(&method, &scope)).await?
        };
        let completion = async {
            let server = self.clone();
            self.held.changing(move || server.complete_method()).await?
        };
        self.run_bootstrap_method(method, program, completion).await
    }

    fn prepare_method(&self, method: &CustomMethod, scope: &str) -> Result<Program, Problem> {
        let mut staging = self.stage_data_dir()?;
        if let Some(wal) = self.member_waldir()? {
            self.prepare_waldir(&wal)?;
            if self.has_hidden_entries(&wal)? {
                staging.add_waldir(wal);
            }
        }
        staging.program(self, &method.command, &bootstrap_arguments(method, scope, &self.data_dir))
    }

    fn complete_method(&self) -> Result<(), Problem> {
        self.unstage_data_dir()?;
        // The next step reports a method that has created no cluster.
        if !self.files().exists(&self.data_dir.join("PG_VERSION"))? {
            return Ok(());
        }
        self.member_waldir()?.map_or(Ok(()), |wal| self.place_wal(&wal))?;
        self.apply_member_configuration()
    }
}
