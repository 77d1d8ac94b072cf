//! Reports the expiry times of a node's certificates (SEC-29). An expired certificate locks out its
//! clients.
use super::{Page, Snapshot};

/// Returns, for each certificate, its configuration key or file in `raft.data_dir`, and its last
/// valid second since the Unix epoch.
pub fn expiry_times(snapshot: &Snapshot) -> Vec<(&'static str, i64)> {
    let is_named = snapshot.config.restapi.tls.is_some();
    let rest = if is_named { "restapi.certfile" } else { "rest.pem" };
    let ends = [
        (rest, snapshot.local.rest_certificate_ends_at),
        ("raft.tls.certfile", snapshot.view.raft.certificate_ends_at),
    ];
    ends.into_iter().filter_map(|(file, end)| Some((file, end?))).collect()
}

pub(super) fn ends(page: &mut Page, snapshot: &Snapshot, files: &[(&'static str, i64)]) {
    let all = expiry_times(snapshot).into_iter().chain(files.iter().copied());
    page.gauges(
        "surus_certificate_not_after",
        "Expiry time of a certificate of this node, in seconds since the Unix epoch.",
        "file",
        all.map(|(file, end)| (file, end.to_string())),
    );
}
