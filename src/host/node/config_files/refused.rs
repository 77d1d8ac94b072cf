//! Omits stored settings and rules that PostgreSQL rejects, so that the node stays in service. The
//! earlier value of a rejected setting stays in effect.
use super::{SETTING, operator_sets_names};
use crate::node::NodeContext;
use crate::os::procfs::blocking;
use crate::postgres::Server;
use crate::postgres::client::hba_rules::{self, InvalidRule};
use crate::postgres::conf::validate::{Refusal, SettingsCheck, Subject};
use surus_pure::postgres::guc::entries::{Entry, Kind};
use surus_pure::postgres::guc::fallback::generated_settings;
use surus_pure::postgres::guc::managed::is_owned;
use surus_pure::postgres::guc::settings::{Parameters, parameter_text, raise};
use surus_pure::postgres::hba::{file_text, is_ours};
use surus_pure::postgres::version::Version;
use surus_pure::problem::Problem;

/// Checks the entries that are about to be written, logs the rejected ones, and records the result
/// for `doctor`. If the check fails, only the entries that are known to be invalid are rejected,
/// because a start or a promotion must not depend on the check.
pub(super) async fn check(
    context: &NodeContext,
    server: &Server,
    subject: Subject<'_>,
) -> SettingsCheck {
    let mut previous = context.seen.borrow().settings.verdict.clone();
    if !context.seen.borrow().server.postmaster_alive {
        previous.expire_refusals();
    }
    let mut verdict = server.check_entries(subject, &previous).await;
    if verdict.refusals().next().is_some() {
        let in_effect = values_in_effect(context, server);
        server.keep_earlier_settings(subject, &in_effect, (&mut verdict, &previous)).await;
    }
    verdict.refusals().for_each(|refusal| context.warn_once(&omission(refusal)));
    if let Some(problem) = verdict.failure() {
        context.warn_once(&format!("could not check PostgreSQL's configuration: {problem}"));
    }
    context.seen.borrow_mut().settings.verdict = verdict.clone();
    verdict
}

/// Returns the values that were last written, which also survive a restart of the daemon. For a
/// parameter that was never written, returns the value of the dynamic configuration.
fn values_in_effect(context: &NodeContext, server: &Server) -> Parameters {
    let dynamic = context.dynamic();
    let shared = dynamic.postgresql.parameters.iter().filter(|(name, _)| !is_owned(name));
    let texts =
        shared.filter_map(|(name, it)| Some((name.to_lowercase(), parameter_text(name, it)?)));
    let mut values: Parameters = texts.collect();
    let text = server.conf_text().unwrap_or_else(|problem| {
        context.warn_once(&format!("could not read the earlier settings: {problem}"));
        None
    });
    let written = generated_settings(&text.unwrap_or_default());
    // A restored file belongs to another cluster, and may name that cluster's archive.
    if !context.is_bootstrapping() && written.get("cluster_name") == Some(&context.config().scope) {
        values.extend(written);
    }
    if !operator_sets_names(context) {
        values.remove(SETTING);
    }
    values
}

/// Describes a rejected entry and its effect on the files.
pub(in crate::node) fn omission(refusal: &Refusal) -> String {
    let (key, explanation) = (refusal.entry.key(), refusal.explanation());
    match refusal.entry.kind {
        Kind::Hba => format!(
            "{key}: {explanation}; the previously written rules remain in effect, or, if there \
             are none, only the rules above this one"
        ),
        Kind::Ident => format!("{key}: {explanation}; this rule is ignored"),
        _ => {
            let kept = refusal.kept.as_ref();
            let kept =
                kept.map(|it| format!("; the previous value of {} remains in effect", it.name));
            format!("{key} is ignored: {explanation}{}", kept.unwrap_or_default())
        }
    }
}

/// Removes the rejected settings of the given kinds from `settings`, or restores their earlier
/// values.
pub(super) fn omit_refused(settings: &mut Parameters, verdict: &SettingsCheck, kinds: &[Kind]) {
    for Refusal { entry, kept, .. } in
        verdict.refusals().filter(|it| kinds.contains(&it.entry.kind))
    {
        if settings.get(&entry.name) == Some(&entry.text) {
            settings.remove(&entry.name);
            settings.extend(kept.clone().map(|kept| (kept.name, kept.text)));
        }
    }
}

/// Returns the text of pg_hba.conf, or `None` to keep the file. A rejected rule cannot be skipped,
/// because later rules might admit a client that it was meant to deny. The rules that Surus last
/// wrote are therefore kept; if there are none, only the rules above it are written.
pub(super) fn hba_text(
    server: &Server,
    entries: &[Entry],
    verdict: &SettingsCheck,
) -> Option<String> {
    let rules: Vec<&Entry> = entries.iter().filter(|entry| entry.kind == Kind::Hba).collect();
    let refused = verdict.refused();
    let above = rules.iter().take_while(|rule| !refused.contains(**rule));
    let above: Vec<String> = above.map(|rule| rule.text.clone()).collect();
    // A file that cannot be read now must not be replaced.
    let has_earlier_rules = || match server.files().read(&server.config_dir().join("pg_hba.conf")) {
        Ok(text) => text.is_some_and(|text| is_ours(&text)),
        Err(_) => true,
    };
    let keeps_file = rules.is_empty() || above.len() < rules.len() && has_earlier_rules();
    (!keeps_file).then(|| file_text(&above))
}

/// Returns the text of pg_ident.conf, or `None` to keep the current file. Its rules only grant
/// access, so a rejected rule can be skipped.
pub(super) fn ident_text(entries: &[Entry], verdict: &SettingsCheck) -> Option<String> {
    let mut rules = entries.iter().filter(|entry| entry.kind == Kind::Ident).peekable();
    rules.peek()?;
    let refused = verdict.refused();
    let accepted = rules.filter(|rule| !refused.contains(*rule));
    Some(file_text(&accepted.map(|rule| rule.text.clone()).collect::<Vec<_>>()))
}

/// Warns about a rule that only the running server can detect as invalid, for example because it
/// was built without the authentication method or cannot resolve the RADIUS server. The server
/// keeps its previous rules, but its next start fails.
pub(super) async fn warn_about_rejected_rule(context: &NodeContext, server: &Server) {
    match refused_rule(server).await {
        Ok(Some(InvalidRule { line, error })) => context.warn_once(&format!(
            "PostgreSQL could not load pg_hba.conf (line {line}: {error}); the previous rules \
             remain in effect; correct the file, or the next start will fail"
        )),
        Ok(None) => {}
        Err(problem) => context.warn_once(&format!(
            "could not check whether PostgreSQL can load pg_hba.conf, which it requires to start: \
             {problem}"
        )),
    }
}

async fn refused_rule(server: &Server) -> Result<Option<InvalidRule>, Problem> {
    let session = server.session("Surus rules").await?;
    Ok(hba_rules::invalid(&session).await?.into_iter().next())
}

/// Raises limits that are too low for the contents of the data directory, and logs a warning. Every
/// node has a slot for each other member, so otherwise no node could restart.
///
/// # Errors
/// Returns an error if the data directory cannot be read.
pub(super) async fn raise_limits_for_data_dir(
    context: &NodeContext,
    server: &Server,
    version: Version,
    all: &mut Parameters,
) -> Result<(), Problem> {
    let data = server.clone();
    let minimums = blocking(move || data.minimum_limits(version)).await??;
    for (name, given, needed) in raise(all, minimums) {
        context.warn_once(&format!(
            "postgresql.parameters.{name}: using {needed} instead of {given}, because the data \
             directory already contains that many and PostgreSQL would not start"
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::testing::FakeNode;
    use crate::postgres::conf::validate::Scope;
    use crate::postgres::testing::server_with_row;
    use surus_pure::postgres::guc::entries::of_rules;

    async fn written(node: &FakeNode, lines: &[String]) -> Option<String> {
        node.install_programs();
        let server = node.context.server().expect("the node has a server");
        let entries = &of_rules(Kind::Hba, "postgresql.pg_hba", lines);
        let subject = Subject { entries, scope: Scope::Stored, segment_bytes: 0, base: None };
        hba_text(&server, entries, &check(&node.context, &server, subject).await)
    }

    /// A later rule might admit a client that the invalid rule was meant to reject.
    #[actix::test]
    async fn rules_after_invalid_rule_are_omitted() {
        let node = FakeNode::new("");
        let server = node.context.server().expect("the node has a server");
        let lines = ["local all all trust", "hots all all all reject", "host all all all trust"];
        let lines = lines.map(String::from);
        let above = file_text(&lines[..1]);
        assert_eq!(written(&node, &lines).await.as_ref(), Some(&above));
        assert_eq!(written(&node, &lines[..1]).await.as_ref(), Some(&above));
        let hba = server.data_dir.join("pg_hba.conf");
        std::fs::write(&hba, above).expect("written");
        assert_eq!(written(&node, &lines).await, None, "the previously written rules are kept");
        std::fs::remove_file(&hba).expect("the file exists");
        std::os::unix::fs::symlink(&hba, &hba).expect("a symlink loop");
        assert_eq!(written(&node, &lines).await, None, "an unreadable file is not replaced");
    }

    /// Otherwise the next start would fail without any prior warning.
    #[actix::test]
    async fn rule_rejected_only_by_running_server_is_logged() {
        let node = FakeNode::new("");
        let answer = |asked: &str| match asked.contains("pg_hba_file_rules") {
            true => vec![String::from("3"), String::from("no gss")],
            false => vec![String::new()],
        };
        node.runs_at(server_with_row(answer).await);
        let server = node.context.server().expect("the node has a server");
        warn_about_rejected_rule(&node.context, &server).await;
        assert!(node.context.seen.borrow().warned.contains("(line 3: no gss)"));
    }

    /// A failed query must not be treated as a successful check.
    #[actix::test]
    async fn failed_hba_rules_query_is_logged() {
        let node = FakeNode::new("");
        let server = node.context.server().expect("the node has a server");
        warn_about_rejected_rule(&node.context, &server).await;
        let warned = node.context.seen.borrow().warned.clone();
        assert!(warned.starts_with("could not check whether PostgreSQL can load"), "{warned}");
    }

    /// If a referenced file is missing, PostgreSQL rejects all rules and cannot restart.
    #[actix::test]
    async fn rule_applies_once_referenced_file_exists() {
        let node = FakeNode::new("");
        let server = node.context.server().expect("the node has a server");
        let lines = ["local all all trust", "host all \"@a b\",@admins all md5", "# @nobody"];
        let lines = lines.map(String::from);
        assert_eq!(written(&node, &lines).await, Some(file_text(&lines[..1])));
        std::fs::write(server.data_dir.join("admins"), "joe").expect("written");
        assert_eq!(written(&node, &lines).await, Some(file_text(&lines)));
        let lines = ["local all all trust", "include admins.conf"].map(String::from);
        assert_eq!(written(&node, &lines).await, Some(file_text(&lines[..1])));
        std::fs::write(server.data_dir.join("admins.conf"), "").expect("written");
        assert_eq!(written(&node, &lines).await, Some(file_text(&lines)));
    }
}
