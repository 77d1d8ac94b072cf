//! Keeps the server of a restore away from the cluster's clients and archive.
use surus_pure::problem::Problem;

use crate::postgres::Server;

/// Returns the arguments that isolate the restored server. It accepts only local connections,
/// archives nothing, and starts no subscription or job scheduler.
pub(crate) async fn arguments(server: &Server) -> Result<Vec<String>, Problem> {
    let fixed = [
        "--listen_addresses=",
        "--unix_socket_permissions=0700",
        "--archive_command=",
        "--synchronous_standby_names=",
        "--hot_standby=off",
        "--max_worker_processes=0",
        "--autovacuum=off",
    ];
    let mut arguments = Vec::from(fixed.map(String::from));
    let dir = server.data_dir.display().to_string().replace('"', "\"\"");
    arguments.push(format!("--unix_socket_directories=\"{dir}\""));
    if server.major().await? >= 15 {
        arguments.push("--archive_library=".into());
    }
    Ok(arguments)
}
