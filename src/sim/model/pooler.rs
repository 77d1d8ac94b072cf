//! A simulated PgBouncer with one database. It keeps its state when the daemon exits.
use surus_pure::cluster::Millis;
use surus_pure::cluster::pooler::driver::Marker;
use surus_pure::config::HostPort;

#[derive(Debug, Default)]
pub struct Pooler {
    /// The boot of the host in which the pooler started.
    pub boot: u64,
    pub points_at: Option<HostPort>,
    /// While the pooler is paused, the real time at which its last transaction ends.
    pub drained_at: Option<Millis>,
    /// Whether `KILL` has left the database paused.
    pub is_killed: bool,
    /// The daemon's marker. It also survives the loss of the state directory, after which an
    /// operator would have to resume the pooler.
    pub marker: Marker,
}

impl Pooler {
    pub fn is_paused(&self) -> bool {
        self.drained_at.is_some() || self.is_killed
    }

    /// Restarts the pooler, which ends every pause.
    pub fn restart(&mut self) {
        (self.drained_at, self.is_killed) = (None, false);
    }
}
