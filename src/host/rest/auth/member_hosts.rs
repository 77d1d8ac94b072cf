//! The hosts that the members name for their REST interfaces.
use crate::rest::handle::Handle;
use crate::rest::snapshot;
use surus_pure::config::HostPort;

/// Hosts of the members' REST addresses.
pub(crate) fn member_hosts(handle: &Handle) -> Vec<String> {
    snapshot(handle, |snapshot| {
        let members = snapshot.view.cluster.members.values();
        members.filter_map(|member| Some(HostPort::of_url(&member.api_url, 80)?.host)).collect()
    })
}
