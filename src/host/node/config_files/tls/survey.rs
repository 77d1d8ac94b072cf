//! Reads the operator's settings and rules that concern TLS.
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use serde_json::Value;

use crate::node::NodeContext;
use crate::node::config_files::bootstrap_hba;
use crate::os::procfs::blocking;
use crate::postgres::Server;
use crate::postgres::conf::generated_tls::is_tls_settings;
use surus_pure::config::PostgresSettings;
use surus_pure::postgres::default_tls::{
    OperatorTls, Supply, has_tls_argument, has_tls_rule, in_every_role, included_rules,
};
use surus_pure::postgres::guc::inherited::Setting;
use surus_pure::postgres::hba::INCLUDES;
use surus_pure::problem::Problem;

/// The most files of rules that are read. A file may include itself by ever longer paths.
const RULE_FILES_MAX: usize = 10_000;

/// Reports whether the cluster may enable TLS, until the cluster has decided.
pub(crate) async fn assess(context: &NodeContext) {
    let (None, Ok(server)) = (context.view().cluster.enables_tls(), context.server()) else {
        return;
    };
    let found = conflict(context, &server).await;
    let may_enable = found.as_ref().ok().map(Option::is_none);
    let before = std::mem::replace(&mut context.tls.borrow_mut().report.may_enable, may_enable);
    match found {
        Ok(Some(why)) if before != may_enable => {
            tracing::info!("leaving PostgreSQL's TLS settings as they are, because {why}");
        }
        Ok(_) => {}
        Err(problem) => {
            context.warn_once(&format!("could not check whether PostgreSQL can use TLS: {problem}"))
        }
    }
    if before != may_enable {
        context.wake.poll.notify_one();
    }
}

async fn conflict(context: &NodeContext, server: &Server) -> Result<Option<String>, Problem> {
    let files = operator_files(context, server).await?;
    if let Some(name) = operator_tls(context, server, &files).await?.conflict() {
        return Ok(Some(format!("{name} is set")));
    }
    let reader = server.clone();
    if has_tls_argument(&blocking(move || foreign_arguments(&reader)).await??) {
        return Ok(Some("the server's command line sets them".into()));
    }
    if has_tls_rules(context, server, &files).await? {
        return Ok(Some("pg_hba.conf has a hostssl or hostnossl rule".into()));
    }
    Ok((!server.supports_tls().await?).then(|| "the server was built without TLS".into()))
}

/// Returns the arguments of a running server that Surus has not started. This call blocks.
fn foreign_arguments(server: &Server) -> Result<String, Problem> {
    match server.held.alive() {
        Some(held) if !server.data().was_started_by_surus(held.pid)? => {
            Ok(server.files().read(&server.data_dir.join("postmaster.opts"))?.unwrap_or_default())
        }
        _ => Ok(String::new()),
    }
}

pub(super) async fn operator_files(
    context: &NodeContext,
    server: &Server,
) -> Result<Vec<Setting>, Problem> {
    let (server, custom_conf) = (server.clone(), context.postgresql()?.custom_conf);
    blocking(move || server.operator_settings(custom_conf.as_deref())).await?
}

/// Returns what Surus supplies to this server. `files` are the operator's settings.
pub(super) async fn supply(
    context: &NodeContext,
    server: &Server,
    files: Option<&[Setting]>,
) -> Result<Supply, Problem> {
    if !server.supports_tls().await? {
        context.warn_once("PostgreSQL was built without TLS; its connections are not encrypted");
        return Ok(Supply::Nothing);
    }
    let files = files.ok_or("the configuration files are not readable")?;
    let (operator, server) = (operator_tls(context, server, files).await?, server.clone());
    let exists = move |file: &str| server.files().exists(&server.data_dir.join(file)) == Ok(true);
    Ok(blocking(move || operator.supply(exists)).await?.unwrap_or_else(|name| {
        context.warn_once(&format!(
            "PostgreSQL's connections are not encrypted, because the file of {name} is missing"
        ));
        Supply::Nothing
    }))
}

/// Returns the operator's TLS parameters, with those in the files that a parameter includes.
async fn operator_tls(
    context: &NodeContext,
    server: &Server,
    files: &[Setting],
) -> Result<OperatorTls, Problem> {
    let roles = in_every_role(&context.settings());
    let included = roles.iter().flat_map(|role| INCLUDES.map(|name| path_in(server, role, name)));
    let mut all: Vec<Setting> =
        files.iter().filter(|it| it.name.starts_with("ssl")).cloned().collect();
    for path in included.flatten().collect::<BTreeSet<_>>() {
        let server = server.clone();
        let read = move || -> Result<Vec<Vec<Setting>>, Problem> {
            let paths = conf_files(&server, &path)?;
            paths.iter().map(|file| server.operator_settings(Some(file))).collect()
        };
        all.extend(blocking(read).await??.into_iter().flatten());
    }
    all.retain(|it| !is_tls_settings(&it.file));
    Ok(OperatorTls::of(&roles, &all))
}

/// Returns the path in the parameter `name`, if that is set.
fn path_in(server: &Server, settings: &PostgresSettings, name: &str) -> Option<PathBuf> {
    let given = settings.parameter(name).and_then(Value::as_str).filter(|it| !it.is_empty());
    given.map(|path| server.config_dir().join(path))
}

/// Returns the files that PostgreSQL reads for an included file or directory. This call blocks.
fn conf_files(server: &Server, path: &Path) -> Result<Vec<PathBuf>, Problem> {
    if !server.files().at(path, || fs::metadata(path)).is_ok_and(|meta| meta.is_dir()) {
        return Ok(vec![path.to_owned()]);
    }
    let mut paths = server.files().entries(path)?;
    paths.retain(|path| path.extension().is_some_and(|it| it == "conf") && !path.is_dir());
    Ok(paths)
}

/// Returns true if the server has a `hostssl` or `hostnossl` rule in any role.
pub(super) async fn has_tls_rules(
    context: &NodeContext,
    server: &Server,
    files: &[Setting],
) -> Result<bool, Problem> {
    let usual = server.config_dir().join("pg_hba.conf");
    let altered = files.iter().filter(|it| it.is_auto && it.name == "hba_file");
    let mut paths: Vec<PathBuf> = altered.map(|it| server.config_dir().join(&it.value)).collect();
    let (mut texts, mut fallback) = (Vec::new(), None);
    for role in in_every_role(&context.settings()) {
        match (path_in(server, &role, "hba_file"), &role.pg_hba) {
            (Some(path), _) => paths.push(path),
            (None, Some(lines)) if !lines.is_empty() => {
                texts.push((usual.clone(), lines.join("\n")))
            }
            (None, _) => fallback = Some(bootstrap_hba(context, &role)),
        }
    }
    let server = server.clone();
    let read = move || -> Result<bool, Problem> {
        if let Some(lines) = fallback {
            if server.files().exists(&usual)? {
                paths.push(usual);
            } else if server.files().exists(&server.data_dir.join("PG_VERSION"))? {
                texts.extend(server.fallback_hba(&lines)?.map(|text| (usual, text)));
            }
        }
        search_rules(&server, texts, paths)
    };
    blocking(read).await?
}

/// Searches `texts`, each with its path, the files at `paths`, and all that they include.
fn search_rules(
    server: &Server,
    mut texts: Vec<(PathBuf, String)>,
    mut paths: Vec<PathBuf>,
) -> Result<bool, Problem> {
    let mut visited = BTreeSet::new();
    while visited.len() < RULE_FILES_MAX {
        for (path, text) in texts.drain(..) {
            if has_tls_rule(&text) {
                return Ok(true);
            }
            paths.extend(included_rules(&text).iter().map(|it| path.with_file_name("").join(it)));
        }
        let Some(path) = paths.pop() else { return Ok(false) };
        for file in conf_files(server, &path)?.into_iter().filter(|it| visited.insert(it.clone())) {
            texts.extend(server.files().read(&file)?.map(|text| (file, text)));
        }
    }
    Err("pg_hba.conf includes too many files".into())
}
