//! Checks that a request has reached the member for which it is meant.
//!
//! An address does not identify a member. It may be a loopback address, belong to a load balancer,
//! or have been copied from another member's file.
use crate::api::Answer;

/// The request header with the name of the intended member, percent-encoded.
pub const MEMBER_HEADER: &str = "x-surus-member";
/// The request header with the ID of that member's cluster, percent-encoded.
pub const CLUSTER_HEADER: &str = "x-surus-cluster";
/// The status code of a request that was meant for another member.
pub const MISDIRECTED: u16 = 421;

/// A member, as a request names it or as a daemon knows itself. An empty field is unknown.
#[derive(Clone, Copy, Debug)]
pub struct Recipient<'a> {
    pub name: &'a str,
    pub cluster_id: &'a str,
}

/// Checks that the daemon `actual` is the member `wanted`.
///
/// # Errors
/// Returns a [`MISDIRECTED`] response if the two are known to differ.
pub fn check(wanted: Recipient<'_>, actual: Recipient<'_>) -> Result<(), Answer> {
    let differ = |a: &str, b: &str| !a.is_empty() && !b.is_empty() && a != b;
    let cluster = match differ(wanted.cluster_id, actual.cluster_id) {
        true => " of another cluster",
        false if differ(wanted.name, actual.name) => "",
        false => return Ok(()),
    };
    let text = format!(
        "the member {}{cluster} responds at this address; set restapi.connect_address of the \
         intended member to an address that reaches only that member",
        actual.name
    );
    Err(Answer::new(MISDIRECTED, text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_for_another_member_or_cluster_is_refused() {
        let refusal = |name, cluster_id, own_id| {
            let actual = Recipient { name: "n1", cluster_id: own_id };
            check(Recipient { name, cluster_id }, actual).err().map(|answer| answer.code)
        };
        assert_eq!([refusal("n2", "c", "c"), refusal("n2", "", "")], [Some(MISDIRECTED); 2]);
        assert_eq!(refusal("n1", "d", "c"), Some(MISDIRECTED));
        assert_eq!([refusal("n1", "c", "c"), refusal("", "", "c")], [None; 2]);
        assert_eq!(refusal("n1", "c", ""), None, "the node is joining");
    }
}
