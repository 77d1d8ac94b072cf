//! The archive of the site that this cluster followed until now: PostgreSQL needs it until a leader of ours writes.
use super::control;
use crate::node::NodeContext;
use crate::postgres::Server;
use surus_pure::postgres::format::controldata::Control;
use surus_pure::postgres::guc::recovery::setting_in;
use surus_pure::problem::Problem;

pub(super) const RESTORE_COMMAND: &str = "restore_command";

/// The restore_command of the site that this cluster followed until now, by the files written last: the
/// configuration names it no more, and PostgreSQL needs it until a leader of ours writes. `None`: it
/// followed none, or needs it no more.
pub(super) fn left_archive(
    context: &NodeContext,
    server: &Server,
    control: &Control,
) -> Result<Option<String>, Problem> {
    let writes = a_member_writes(context);
    if !context.view().cluster.needs_left_archive(control.position().0, writes) {
        return Ok(None);
    }
    let text = server.conf_text()?;
    let command = text.and_then(|text| setting_in(&text, RESTORE_COMMAND));
    Ok(command.filter(|command| !command.is_empty()))
}

fn a_member_writes(context: &NodeContext) -> bool {
    context.reports(&context.view()).all().any(|facts| facts.is_writable())
}

/// True while recovery here may need WAL that only the archive of another site has.
///
/// # Errors
/// It cannot be determined.
pub async fn needs_left_archive(context: &NodeContext, server: &Server) -> Result<bool, Problem> {
    // No program is run in an ordinary promotion, which takes a tenth of a second.
    let may_need = context.view().cluster.needs_left_archive(0, a_member_writes(context));
    Ok(may_need && left_archive(context, server, &control(server).await?)?.is_some())
}

/// True when the files still name the archive of another site, which a leader of ours has made
/// needless.
pub fn left_archive_is_over(context: &NodeContext) -> bool {
    context.seen.borrow().settings.keeps_left_archive && a_member_writes(context)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::testing::MadeUp;
    use surus_pure::cluster::facts::Facts;
    use surus_pure::cluster::facts::sql::SqlFacts;
    use surus_pure::postgres::state::PgState;

    #[actix::test]
    async fn the_archive_of_another_site_is_needed_until_a_member_writes() {
        let node = MadeUp::new("");
        let sql = Some(SqlFacts::default());
        let leader = Facts { raft_id: 2, state: PgState::Running, sql, ..Facts::default() };
        assert!(!left_archive_is_over(&node.context));
        node.context.seen.borrow_mut().settings.keeps_left_archive = true;
        assert!(!left_archive_is_over(&node.context), "nobody writes");
        node.hear(leader);
        assert!(left_archive_is_over(&node.context));
        node.context.seen.borrow_mut().settings.keeps_left_archive = false;
        assert!(!left_archive_is_over(&node.context), "the files do not name it");
    }
}
