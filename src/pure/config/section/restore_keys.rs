//! Defines the keys of a restore as a released `Config` carries them.
//!
//! In 0.5.0, a program could load a `Config` from any text and pass it to `serve` or `build`, and
//! these keys applied. The daemon reads them from `NodeConfig` instead.
use std::fmt;
use std::sync::Arc;

pub(crate) struct RestoreKeys {
    pub(crate) method: Option<String>,
    pub(crate) args: Option<String>,
    pub(crate) check: Option<String>,
    pub(crate) on_cutover: Option<String>,
}

/// The keys of the text from which a released function has loaded a `Config`. They affect neither
/// the comparison nor the debug output of the value that contains them.
#[derive(Clone, Default)]
pub(crate) struct Carried(pub(crate) Option<Arc<RestoreKeys>>);

impl PartialEq for Carried {
    fn eq(&self, _: &Carried) -> bool {
        true
    }
}

impl fmt::Debug for Carried {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("..")
    }
}
