//! Selects members by name and role from the `/cluster` response.
use super::Outcome;
use super::args::RoleChoice;
use super::client::{self, Client, Endpoint};
use super::command::list;
use super::render::row::Layout;
use super::render::table::{self, line};
use super::render::terminal::printable;
use surus_pure::api::bodies::cluster::{Cluster, Row};
use surus_pure::input::is_invisible;
use surus_pure::quoting::{CommandLine, option};

/// One member of the listing.
#[derive(Clone, Debug)]
pub struct Member {
    pub name: String,
    /// The member's REST API.
    pub base: Endpoint,
    /// The member's object in the `/cluster` response.
    pub row: Row,
}

/// Returns the cluster name and the `/cluster` response. Fails if `named` is another cluster.
pub fn cluster(client: &Client, named: Option<&str>) -> Outcome<(String, Cluster)> {
    let body = client::listing(client)?;
    let scope = body.scope.clone();
    match named {
        Some(named) if named != scope => Err(unknown_cluster(named, &scope, &body).into()),
        _ => Ok((scope, body)),
    }
}

/// Like [`cluster`], for a command that takes its member as `--candidate`.
pub fn cluster_for_switch(client: &Client, named: Option<&str>) -> Outcome<(String, Cluster)> {
    let (scope, body) = cluster(client, None)?;
    let Some(named) = named.filter(|named| *named != scope.as_str()) else {
        return Ok((scope, body));
    };
    let text = match body.members.iter().any(|row| row.name == named) {
        true => format!(
            "{named} cluster doesn't have any members; to promote the member {named}, specify `{}`",
            option("--candidate", named)
        ),
        false => unknown_cluster(named, &scope, &body),
    };
    Err(text.into())
}

/// Returns Patroni's error message and a hint. A lone member name is parsed as the cluster name.
fn unknown_cluster(named: &str, scope: &str, body: &Cluster) -> String {
    let hint = match all(body).iter().any(|member| member.name == named) {
        true => {
            format!(
                "{named} is a member of {scope}; specify the cluster name first: `{}`",
                CommandLine::default().operand(scope).operand(named)
            )
        }
        false => format!("this cluster is named {scope}"),
    };
    format!("{named} cluster doesn't have any members; {hint}")
}

pub fn print(scope: &str, body: &Cluster) {
    line(&list::text(scope, body, Layout::default()));
}

/// Returns all members in listing order.
pub fn all(body: &Cluster) -> Vec<Member> {
    let member = |row: &Row| Member {
        name: row.name.clone(),
        base: Endpoint::of_member(&row.name, &row.api_url),
        row: row.clone(),
    };
    body.members.iter().map(member).collect()
}

pub fn is_leader(member: &Member) -> bool {
    member.row.is_leader()
}

pub fn has_role(member: &Member, wanted: RoleChoice) -> bool {
    match wanted {
        RoleChoice::Any => true,
        RoleChoice::Leader => member.row.is_leader(),
        RoleChoice::Primary => member.row.is_primary(),
        RoleChoice::StandbyLeader => member.row.is_standby_leader(),
        RoleChoice::Replica | RoleChoice::Standby => !member.row.is_leader(),
    }
}

pub fn role_name(role: RoleChoice) -> &'static str {
    match role {
        RoleChoice::Leader => "leader",
        RoleChoice::Primary => "primary",
        RoleChoice::StandbyLeader => "standby-leader",
        RoleChoice::Replica => "replica",
        RoleChoice::Standby => "standby",
        RoleChoice::Any => "any",
    }
}

/// Returns the named members (all if `names` is empty) that have the role. Unknown names are
/// reported, and fail the command. The other members are still processed, as with patronictl.
pub fn choose(
    scope: &str,
    body: &Cluster,
    names: &[String],
    role: Option<RoleChoice>,
) -> Outcome<Vec<Member>> {
    let all = all(body);
    if all.is_empty() {
        return Err(format!("{scope} cluster doesn't have any members").into());
    }
    let unknown = names.iter().filter(|name| !all.iter().any(|m| m.name == **name));
    if let Some(name) = unknown.clone().find(|name| is_damaged_argument(name)) {
        let text = format!("{name:?} is neither a member nor an option; retype it");
        return Err(text.into());
    }
    let errors: Vec<String> =
        unknown.map(|name| format!("{name} is not a member of cluster {scope}")).collect();
    if !errors.is_empty() && errors.len() == names.len() {
        return Err(errors.join("; ").into());
    }
    for message in &errors {
        table::record_failure();
        eprintln!("{}", printable(message));
    }
    let role = role.unwrap_or(RoleChoice::Any);
    let named = |member: &Member| names.is_empty() || names.contains(&member.name);
    let (chosen, skipped): (Vec<_>, Vec<_>) =
        all.into_iter().filter(named).partition(|member| has_role(member, role));
    if chosen.is_empty() {
        return Err(format!("No {} among provided members", role_name(role)).into());
    }
    for member in skipped.iter().filter(|_| !names.is_empty()) {
        let (name, role) = (printable(&member.name), role_name(role));
        eprintln!("{name} is skipped, because it does not have the role {role}");
    }
    Ok(chosen)
}

/// Returns true for an argument that a word processor or web page has altered, such as `–pending`
/// with an en dash. Acting on the other members would omit that option.
fn is_damaged_argument(name: &str) -> bool {
    name.starts_with(|first| matches!(first, '\u{2010}'..='\u{2015}' | '\u{2212}'))
        || name.contains(is_invisible)
}

pub fn names(members: &[Member]) -> String {
    members.iter().map(|member| member.name.as_str()).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ctl::Stop;
    use crate::ctl::testing::typed;
    use serde_json::{Value, json};

    fn body() -> Value {
        json!({"members": [
            {"name": "a", "role": "leader", "api_url": "http://h:1/patroni"},
            {"name": "b", "role": "sync_standby", "api_url": "http://h:2/patroni"},
            {"name": "c", "role": "replica", "api_url": "http://h:3/patroni"}]})
    }

    fn chosen(names: &[&str], role: Option<RoleChoice>) -> Outcome<String> {
        let given: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
        choose("x", &typed(&body()), &given, role).map(|members| super::names(&members))
    }

    #[test]
    fn members_are_filtered_by_name_and_role() {
        assert_eq!(chosen(&[], None), Ok("a, b, c".into()));
        assert_eq!(chosen(&["c", "b"], None), Ok("b, c".into()));
        assert_eq!(chosen(&[], Some(RoleChoice::Replica)), Ok("b, c".into()));
        assert_eq!(chosen(&[], Some(RoleChoice::Primary)), Ok("a".into()));
    }

    /// `surus ctl restart b` must do more than report that cluster b has no members.
    #[test]
    fn member_name_used_as_cluster_gets_hint() {
        let errors = unknown_cluster("b", "x", &typed(&body()));
        assert!(
            errors.starts_with("b cluster doesn't have any members; b is a member"),
            "{errors}"
        );
        assert!(errors.ends_with("`x b`"), "{errors}");
        assert!(unknown_cluster("y", "x", &typed(&body())).ends_with("this cluster is named x"));
    }

    /// A standby leader is switched over like any leader, and a restart of the replicas skips it.
    #[test]
    fn standby_leader_matches_leader_but_not_primary() {
        let row = json!({"name": "a", "role": "standby_leader"});
        let member = &all(&typed(&json!({ "members": [row] })))[0];
        let roles = [RoleChoice::Leader, RoleChoice::StandbyLeader, RoleChoice::Primary];
        assert_eq!(roles.map(|role| has_role(member, role)), [true, true, false]);
        assert!(!has_role(member, RoleChoice::Replica) && !has_role(member, RoleChoice::Standby));
    }

    /// Spec: CL-14.
    #[test]
    fn unknown_member_does_not_block_known_members() {
        assert_eq!(chosen(&["gone", "b"], None), Ok("b".into()));
        assert!(table::has_failed(), "the command exits with 1");
        let error = "y is not a member of cluster x; z is not a member of cluster x";
        assert_eq!(chosen(&["y", "z"], None), Err(Stop::Error(error.into())));
    }

    #[test]
    fn pasted_option_is_not_taken_for_an_unknown_member() {
        for pasted in ["–pending", "\u{a0}--pending", "c\r"] {
            assert!(chosen(&["b", pasted], None).is_err(), "{pasted}");
        }
    }

    #[test]
    fn empty_selection_is_an_error_with_reason() {
        let error = |text: &str| Err(Stop::Error(text.into()));
        let none = chosen(&["a"], Some(RoleChoice::Replica));
        assert_eq!(none, error("No replica among provided members"));
        assert_eq!(chosen(&["z"], None), error("z is not a member of cluster x"));
        let empty = choose("x", &typed(&json!({})), &[], None).map(|_| ());
        assert_eq!(empty, Err(Stop::Error("x cluster doesn't have any members".into())));
    }
}
