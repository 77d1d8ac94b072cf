//! The REST responses of a simulated node, computed by the production functions from the same view.
use std::sync::LazyLock;

use crate::model::host::Host;
use surus_pure::api::health;
use surus_pure::api::snapshot::Snapshot;
use surus_pure::cluster::Millis;
use surus_pure::config::{Config, load};
use surus_pure::view::LocalView;

/// A node's configuration, whose content is irrelevant here.
pub static CONFIG: LazyLock<Config> = LazyLock::new(|| {
    let text = "scope: s\nname: n0\nraft: {data_dir: /r, self_addr: 127.0.0.1:2380}\n\
                restapi: {listen: 127.0.0.1:8008, connect_address: 127.0.0.1:8008}\n";
    load("surus.yml".as_ref(), text, &Default::default()).expect("the configuration is valid")
});

/// Returns a health check's status code at `now` on the host's clock, or `None` if no daemon runs.
pub fn status(host: &Host, path: &str, now: Millis) -> Option<u16> {
    let core = &host.daemon.as_ref()?.core;
    let (view, local, dynamic) = (core.view(now), LocalView::default(), core.dynamic());
    let snapshot = Snapshot { view: &view, local: &local, dynamic, config: &CONFIG, now };
    Some(health::code(&snapshot, path, &[]))
}
