//! Keeps the WAL archive of the site that this cluster previously followed. PostgreSQL needs it
//! until a leader of this cluster accepts writes.
use super::control;
use crate::node::NodeContext;
use crate::postgres::Server;
use surus_pure::postgres::format::controldata::Control;
use surus_pure::postgres::guc::inherited::RESTORE_COMMAND;
use surus_pure::postgres::guc::recovery::setting_in;
use surus_pure::problem::Problem;

/// Returns the previously followed site's restore_command from the last written files. The
/// configuration no longer contains it, but PostgreSQL needs it until a leader of this cluster
/// accepts writes. Returns `None` if no site was followed or the command is no longer needed.
pub(super) fn former_archive_command(
    context: &NodeContext,
    server: &Server,
    control: &Control,
) -> Result<Option<String>, Problem> {
    let writes = any_member_is_writable(context);
    if !context.view().cluster.needs_former_remote_archive(control.position().0, writes) {
        return Ok(None);
    }
    let text = server.conf_text()?;
    let command = text.and_then(|text| setting_in(&text, RESTORE_COMMAND));
    Ok(command.filter(|command| !command.is_empty()))
}

fn any_member_is_writable(context: &NodeContext) -> bool {
    context.reports(&context.view()).all().any(|facts| facts.is_writable())
}

/// Returns true while local recovery may need WAL that exists only in another site's archive.
///
/// # Errors
/// Returns an error if this cannot be determined.
pub async fn needs_former_archive(context: &NodeContext, server: &Server) -> Result<bool, Problem> {
    // Avoid running an external command during an ordinary promotion, which takes only 0.1 s.
    let may_need =
        context.view().cluster.needs_former_remote_archive(0, any_member_is_writable(context));
    Ok(may_need && former_archive_command(context, server, &control(server).await?)?.is_some())
}

/// Returns true if the files still refer to another site's archive, which is no longer needed
/// because a leader of this cluster accepts writes.
pub fn former_archive_is_obsolete(context: &NodeContext) -> bool {
    context.seen.borrow().settings.keeps_left_archive && any_member_is_writable(context)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::testing::FakeNode;
    use surus_pure::cluster::facts::Facts;
    use surus_pure::cluster::facts::sql::SqlFacts;
    use surus_pure::postgres::state::PgState;

    #[actix::test]
    async fn former_archive_is_needed_until_member_is_writable() {
        let node = FakeNode::new("");
        let sql = Some(SqlFacts::default());
        let leader = Facts { raft_id: 2, state: PgState::Running, sql, ..Facts::default() };
        assert!(!former_archive_is_obsolete(&node.context));
        node.context.seen.borrow_mut().settings.keeps_left_archive = true;
        assert!(!former_archive_is_obsolete(&node.context), "no member is writable");
        node.receive_facts(leader);
        assert!(former_archive_is_obsolete(&node.context));
        node.context.seen.borrow_mut().settings.keeps_left_archive = false;
        assert!(
            !former_archive_is_obsolete(&node.context),
            "the files do not refer to the archive"
        );
    }
}
