//! Lists the hosts in the members' REST API addresses.
use crate::rest::handle::Handle;
use crate::rest::snapshot;
use surus_pure::config::HostPort;

/// Returns the host of each member's REST API address.
pub(crate) fn member_hosts(handle: &Handle) -> Vec<String> {
    snapshot(handle, |snapshot| {
        let members = snapshot.view.cluster.members.values();
        members.filter_map(|member| Some(HostPort::of_url(&member.api_url, 80)?.host)).collect()
    })
}
