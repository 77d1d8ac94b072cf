//! Gives a restore the WAL of its timeline that a member saved before a rewind or a copy.
use std::rc::Rc;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};

use crate::node::NodeContext;
use crate::os::procfs::blocking;
use crate::postgres::Server;
use crate::postgres::wal::saved::CHUNK_BYTES;
use crate::progress::RunningStep;
use crate::rest_client::{Client, Endpoint};
use surus_pure::cluster::diverged_wal::for_restore;
use surus_pure::cluster::facts::Facts;
use surus_pure::cluster::progress::{Measure, Step};
use surus_pure::postgres::wal::{is_file_name, timeline_history};
use surus_pure::problem::{Problem, ResultExt, problem};
use surus_pure::quoting::option;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);

/// The member that has the save. The methods block.
#[derive(Clone)]
enum Holder {
    Local(Box<Server>),
    Other(Box<Client>, Endpoint),
}

impl Holder {
    fn of(context: &NodeContext, report: &Facts) -> Result<Holder, Problem> {
        if report.raft_id == context.id {
            return Ok(Holder::Local(Box::new(context.server()?)));
        }
        let view = context.view();
        let member = view.cluster.members.get(&report.raft_id).ok_or("the member was removed")?;
        let endpoint = Endpoint::of_member(&member.name, &member.api_url);
        // The route admits the node key, so no password is sent.
        let mut config = (*context.config()).clone();
        (config.ctl.authentication, config.restapi.authentication) = (None, None);
        let client = Client::for_member(config, &endpoint, report.certificate.clone());
        Ok(Holder::Other(Box::new(client), endpoint))
    }

    fn files(&self, name: &str) -> Result<Vec<String>, Problem> {
        match self {
            Holder::Local(server) => server.saved_files(name),
            Holder::Other(client, to) => {
                serde_json::from_str(&get(client, to, name)?).context("invalid response")
            }
        }
    }

    fn read(&self, name: &str, file: &str) -> Result<Vec<u8>, Problem> {
        let mut contents = Vec::new();
        loop {
            let offset = contents.len() as u64;
            let chunk = match self {
                Holder::Local(server) => server.read_saved_wal(name, file, offset)?,
                Holder::Other(client, to) => {
                    let text = get(client, to, &format!("{name}/{file}/{offset}"))?;
                    BASE64_STANDARD.decode(text.trim()).context("invalid response")?
                }
            };
            contents.extend_from_slice(&chunk);
            if (chunk.len() as u64) < CHUNK_BYTES {
                return Ok(contents);
            }
        }
    }
}

fn get(client: &Client, to: &Endpoint, path: &str) -> Result<String, Problem> {
    let response = client.call("GET", to, &format!("/saved-wal/{path}"), None, REQUEST_TIMEOUT)?;
    match response.code {
        200 => Ok(response.body),
        code => Err(problem!("status code {code}, {}", response.body.trim())),
    }
}

/// Puts the saved WAL of the restore's timeline into the restored data, if a member reports any.
///
/// # Errors
/// Returns an error if that WAL cannot be read or stored.
pub(crate) async fn stage(context: &Rc<NodeContext>) -> Result<(), Problem> {
    let (view, server) = (context.view(), context.server()?);
    let Some((job, _)) = context.restore() else { return Ok(()) };
    let found = for_restore(&view.cluster, job.timeline, context.reports(&view).all());
    let Some((report, save)) = found else {
        return if job.is_lost() { Err("the saved WAL no longer exists".into()) } else { Ok(()) };
    };
    // The next step reports a method that has created no cluster.
    if !server.files().exists(&server.data_dir.join("PG_VERSION"))? {
        return Ok(());
    }
    let (holder, step) = (Holder::of(context, report)?, RunningStep::begin(Step::Restore));
    let staging = async {
        let (from, name) = (holder.clone(), save.name().to_owned());
        let mut files = blocking(move || from.files(&name)).await??;
        let is_ancestor = |file: &str| {
            timeline_history::file_number(file).is_some_and(|timeline| timeline != job.timeline)
        };
        files.retain(|file| is_file_name(file) && !is_ancestor(file));
        for (done, file) in (0..).zip(files) {
            step.observe(Measure::of_work(done));
            let (from, name, wanted) = (holder.clone(), save.name().to_owned(), file.clone());
            let contents = blocking(move || from.read(&name, &wanted)).await??;
            // A replica's save may end before the archive does, but it has all that `--lost` needs.
            let suffices = save.was_primary || job.is_lost();
            let is_first = suffices && timeline_history::file_number(&file).is_none();
            let writer = server.clone();
            server.held.changing(move || writer.stage_wal(&file, &contents, is_first)).await??;
        }
        Ok::<_, Problem>(())
    };
    tracing::info!("using the WAL that {} saved in {}", report.name, save.path);
    let remedy = match holder {
        Holder::Local(_) => String::new(),
        Holder::Other(..) => format!(" (to restore there, add {})", option("--on", &report.name)),
    };
    staging.await.context(format_args!("could not fetch the saved WAL of {}{remedy}", report.name))
}
