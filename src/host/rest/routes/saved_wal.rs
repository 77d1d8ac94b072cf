//! `GET /saved-wal`: gives this member's saved WAL to the member that restores a backup.
use actix_web::HttpRequest;
use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::json;

use crate::config::local_member::server_of;
use crate::os::procfs::blocking;
use crate::rest::auth::access::is_member;
use crate::rest::current;
use crate::rest::handle::Handle;
use crate::rest::reply::Reply;
use surus_pure::problem::Problem;

/// WAL contains the rows of all databases, so no REST login gives access to it.
pub(crate) async fn get(request: &HttpRequest, handle: &Handle) -> Reply {
    if !is_member(request, handle) {
        return Reply::text(403, "GET /saved-wal requires the node key of a member");
    }
    let (config, path) = (current(handle), request.path().to_owned());
    let read = move || -> Result<Reply, Problem> {
        let own = config.postgresql.as_ref().ok_or("a witness has no WAL")?;
        let server = server_of(own, &config.raft.data_dir)?;
        Ok(match path.trim_matches('/').split('/').collect::<Vec<_>>()[1..] {
            [name] => Reply::json(200, &json!(server.saved_files(name)?)),
            [name, file, offset] => {
                let offset = offset.parse().map_err(|_| "the offset is not a number")?;
                Reply::text(200, BASE64_STANDARD.encode(server.read_saved_wal(name, file, offset)?))
            }
            _ => Reply::text(404, "use /saved-wal/NAME or /saved-wal/NAME/FILE/OFFSET"),
        })
    };
    blocking(read).await.flatten().unwrap_or_else(|problem| Reply::text(503, problem))
}
