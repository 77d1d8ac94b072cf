//! Keeps a restored server away from clients, and the server of a restore also from the archive.
use surus_pure::problem::Problem;

use crate::postgres::Server;
use crate::postgres::conf::files::ConfFiles;

/// The arguments with which only root and PostgreSQL's OS user can connect.
const PRIVATE: [&str; 2] = ["--listen_addresses=", "--unix_socket_permissions=0700"];

/// Makes the server of a bootstrap private. It keeps its usual sockets if they can be protected,
/// so that psql finds them. Precondition: the configuration files are written.
pub(super) async fn make_private(server: &Server, files: &mut ConfFiles) {
    files.arguments.extend(PRIVATE.map(String::from));
    // If the setting cannot be read, the start fails and reports the cause.
    let sockets = server.configured("unix_socket_directories").await.unwrap_or_default();
    // A socket in the abstract namespace has no permissions.
    if !sockets.split(',').all(|dir| dir.trim_start_matches([' ', '"']).starts_with('/')) {
        files.arguments.push(socket_in_data_dir(server));
    }
}

/// Isolates the server of a restore. It is private, archives nothing, and starts no subscription or
/// job scheduler.
pub(crate) async fn isolate(server: &Server, files: &mut ConfFiles) -> Result<(), Problem> {
    let idle = [
        "--archive_command=",
        "--synchronous_standby_names=",
        "--hot_standby=off",
        "--max_worker_processes=0",
        "--autovacuum=off",
    ];
    files.arguments.extend(PRIVATE.into_iter().chain(idle).map(String::from));
    files.arguments.push(socket_in_data_dir(server));
    if server.major().await? >= 15 {
        files.arguments.push("--archive_library=".into());
    }
    files.is_isolated = true;
    Ok(())
}

fn socket_in_data_dir(server: &Server) -> String {
    let dir = server.data_dir.display().to_string().replace('"', "\"\"");
    format!("--unix_socket_directories=\"{dir}\"")
}
