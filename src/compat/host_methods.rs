//! Deprecated forwarders for the renamed public methods of `surus_host`.

mod consensus_over_rest {
    use crate::consensus::OverRest;
    use surus_pure::cluster::RaftId;
    use surus_pure::consensus::message::PeerMessage;

    impl OverRest {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `record_raft_message`")]
        pub fn note(&mut self, from: RaftId, message: &PeerMessage) {
            Self::record_raft_message(self, from, message)
        }
    }
}

mod daemon_signals {
    use crate::daemon::signals::Signals;
    use crate::node::NodeContext;
    use crate::os::systemd::Notifier;
    use std::rc::Rc;

    impl Signals {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `stop_requested`")]
        pub async fn told_to_stop(&mut self) {
            Self::stop_requested(self).await
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `spawn_handlers`")]
        pub fn heed(self, context: &Rc<NodeContext>, notifier: Rc<Notifier>) {
            Self::spawn_handlers(self, context, notifier)
        }
    }
}

mod guard {
    use crate::guard::Guard;
    use std::io;
    use std::os::fd::OwnedFd;

    impl Guard {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `wait_for_ack`")]
        pub fn is_seen(&self) -> io::Result<()> {
            Self::wait_for_ack(self)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `wait_for_ack_async`")]
        pub async fn until_seen(&self) -> io::Result<()> {
            Self::wait_for_ack_async(self).await
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `clone_pidfd`")]
        pub fn hold(&self) -> io::Result<OwnedFd> {
            Self::clone_pidfd(self)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `ensure_pid_file`")]
        pub fn keep_noted(&self) -> io::Result<()> {
            Self::ensure_pid_file(self)
        }
    }
}

mod guard_watchdog_device {
    use crate::guard::watchdog_device::Watchdog;

    impl Watchdog {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `disarm`")]
        pub fn stand_down(self) {
            Self::disarm(self)
        }
    }
}

mod node_state_method_history {
    use crate::node::state::method_history::TriedMethods;

    impl TriedMethods {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `record`")]
        pub fn note(&mut self, method: &str, now_s: u64) {
            Self::record(self, method, now_s)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `recent`")]
        pub fn lately(&self, now_s: u64) -> Vec<String> {
            Self::recent(self, now_s)
        }
    }
}

mod node_state_context {
    use crate::node::state::context::{NodeContext, StateOverride};
    use std::rc::Rc;
    use surus_pure::postgres::state::PgState;

    impl NodeContext {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `override_state`")]
        pub fn doing(self: &Rc<Self>, state: PgState) -> StateOverride {
            Self::override_state(self, state)
        }
    }
}

mod node_state_context_pending_requests {
    use crate::node::state::context::{PendingRequests, RestartReply};
    use surus_pure::operation::ReinitOptions;
    use surus_pure::problem::Problem;

    impl PendingRequests {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `request_restart`")]
        pub fn order_restart(&self, reply: RestartReply) -> Result<(), (RestartReply, Problem)> {
            Self::request_restart(self, reply)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `request_reinitialize`")]
        pub fn order_copy(&self, force: bool, build: ReinitOptions) -> Result<(), Problem> {
            Self::request_reinitialize(self, force, build)
        }
    }
}

mod node_state_local {
    use crate::node::state::local::{HeldWal, Observed};
    use surus_pure::cluster::facts::sql::SqlFacts;

    impl Observed {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `disk_prevents_leading`")]
        pub fn takes_no_writes(&self) -> bool {
            Self::disk_prevents_leading(self)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `names_unchanged_since_promotion`")]
        pub fn knows_from_the_start(&self, sql: &SqlFacts) -> bool {
            Self::names_unchanged_since_promotion(self, sql)
        }
    }

    impl HeldWal {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `is_same_recovery`")]
        pub fn is_of(&self, other: &HeldWal) -> bool {
            Self::is_same_recovery(self, other)
        }
    }
}

mod node_state_notices {
    use crate::node::state::notices::Notices;
    use surus_pure::cluster::Millis;

    impl Notices {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `record_dropped`")]
        pub fn drops(&mut self, action: &str, at: &str, why: &str, now: Millis) {
            Self::record_dropped(self, action, at, why, now)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `set_blocked_upstream`")]
        pub fn upstream_waits(&mut self, upstream: Option<(&str, &str)>) {
            Self::set_blocked_upstream(self, upstream)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `current`")]
        pub fn told(&self, now: Millis, is_paused: bool) -> Vec<String> {
            Self::current(self, now, is_paused)
        }
    }
}

mod node_status {
    use crate::node::state::context::{NodeContext, PublishedMachine};
    use surus_pure::cluster::facts::DataDirectory;

    impl NodeContext {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `log_status`")]
        pub fn log_sentence(&self) {
            Self::log_status(self)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `publish_machine`")]
        pub fn show(&self, arg1: PublishedMachine) {
            Self::publish_machine(self, arg1)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `unpublish_machine`")]
        pub fn hide(&self, by: u64, flow: &str) {
            Self::unpublish_machine(self, by, flow)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `observed_data`")]
        pub fn seen_data(&self) -> DataDirectory {
            Self::observed_data(self)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `is_bootstrapping`")]
        pub fn is_creating(&self) -> bool {
            Self::is_bootstrapping(self)
        }
    }
}

mod os_fs {
    use crate::os::fs::Files;
    use std::io;
    use std::path::Path;
    use surus_pure::problem::Problem;

    impl<'a> Files<'a> {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `as_postgres_user`")]
        pub fn by_account<T>(self, work: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
            Self::as_postgres_user(self, work)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `may_chown`")]
        pub fn may_give_away(self, path: &Path) -> bool {
            Self::may_chown(self, path)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `remove_durably`")]
        pub fn remove_for_good(self, path: &Path) -> Result<(), Problem> {
            Self::remove_durably(self, path)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `exists`")]
        pub fn is_there(self, path: &Path) -> Result<bool, Problem> {
            Self::exists(self, path)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `write_state_file`")]
        pub fn write_note(self, path: &Path, text: &str) -> Result<(), Problem> {
            Self::write_state_file(self, path, text)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `write_through_symlink`")]
        pub fn write_behind_link(self, path: &Path, text: &str) -> Result<bool, Problem> {
            Self::write_through_symlink(self, path, text)
        }
    }
}

mod peer_identity {
    use crate::peer::OwnKeys;
    use surus_pure::cluster::membership::node_key::NodeKey;
    use surus_pure::consensus::recovery::snapshot_file::SnapshotKey;
    use surus_pure::problem::Problem;

    impl OwnKeys {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `generate_snapshot_key`")]
        pub fn draw_snapshot_key(&self, cluster_id: &str) -> Result<SnapshotKey, Problem> {
            Self::generate_snapshot_key(self, cluster_id)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `current`")]
        pub fn present(&self) -> Option<NodeKey> {
            Self::current(self)
        }
    }
}

mod peer {
    use crate::peer::Peers;

    impl Peers {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `certificate_expires_at`")]
        pub fn certificate_ends_at(&self) -> Option<i64> {
            Self::certificate_expires_at(self)
        }
    }
}

mod peer_pki {
    use crate::peer::Pki;

    impl Pki {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `requires_certificate`")]
        pub fn is_asking(&self) -> bool {
            Self::requires_certificate(self)
        }
    }
}

mod peer_tls {
    use crate::peer::Tls;
    use rustls::sign::CertifiedKey;
    use std::sync::Arc;

    impl Tls {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `set_key`")]
        pub fn show(&self, key: Arc<CertifiedKey>) {
            Self::set_key(self, key)
        }
    }
}

mod postgres_client_passfile {
    use crate::postgres::Server;
    use crate::postgres::client::passfile::TemporaryPasswords;
    use surus_pure::problem::Problem;

    impl Server {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `add_temporary_passwords`")]
        pub async fn lend_passfile(&self, lines: &str) -> Result<TemporaryPasswords, Problem> {
            Self::add_temporary_passwords(self, lines).await
        }
    }
}

mod postgres_client_session {
    use crate::postgres::Connection;
    use crate::postgres::client::error::Refusal;
    use crate::postgres::client::session::Session;

    impl Session {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `open_without_timeout`")]
        pub async fn open_patient(to: &Connection, name: &str) -> Result<Session, Refusal> {
            Self::open_without_timeout(to, name).await
        }
    }
}

mod postgres_conf_files {
    use crate::postgres::Server;
    use surus_pure::problem::Problem;

    impl Server {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `fallback_hba`")]
        pub fn hba_at_hand(&self, lines: &[String]) -> Result<Option<String>, Problem> {
            Self::fallback_hba(self, lines)
        }
    }
}

mod postgres_conf_min_limits {
    use crate::postgres::Server;
    use surus_pure::postgres::version::Version;
    use surus_pure::problem::Problem;

    impl Server {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `minimum_limits`")]
        pub fn least_limits(&self, version: Version) -> Result<[(&'static str, u64); 2], Problem> {
            Self::minimum_limits(self, version)
        }
    }
}

mod postgres_conf_prerequisites {
    use crate::postgres::Server;
    use surus_pure::postgres::guc::settings::Parameters;

    impl Server {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `unmet_requirement`")]
        pub async fn unmet_need(&self, changed: &Parameters) -> Option<(&'static str, String)> {
            Self::unmet_requirement(self, changed).await
        }
    }
}

mod postgres_conf_saved_restore_command {
    use crate::postgres::Server;
    use surus_pure::problem::Problem;

    impl Server {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `save_restore_command`")]
        pub async fn keep_restore_command(&self, command: Option<String>) -> Result<(), Problem> {
            Self::save_restore_command(self, command).await
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `saved_restore_command`")]
        pub fn kept_restore_command(&self) -> Result<Option<String>, Problem> {
            Self::saved_restore_command(self)
        }
    }
}

mod postgres_datadir_bootstrap_marker {
    use crate::postgres::Server;
    use crate::postgres::datadir::bootstrap_marker::BootstrapMarker;
    use surus_pure::problem::Problem;

    impl Server {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `rotate_server_log`")]
        pub async fn put_log_away(&self) -> Result<(), Problem> {
            Self::rotate_server_log(self).await
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `startup_activity`")]
        pub async fn startup_doing(&self) -> Option<String> {
            Self::startup_activity(self).await
        }
    }

    impl BootstrapMarker {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `is_same_bootstrap`")]
        pub fn is_of(&self, other: &BootstrapMarker) -> bool {
            Self::is_same_bootstrap(self, other)
        }
    }
}

mod postgres_datadir_copy_id {
    use crate::postgres::Server;
    use surus_pure::cluster::state::CopyId;
    use surus_pure::problem::Problem;

    impl Server {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `assign_copy_id`")]
        pub async fn name_copy(&self) -> Result<CopyId, Problem> {
            Self::assign_copy_id(self).await
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `ensure_copy_id`")]
        pub async fn number_copy(&self) -> Result<CopyId, Problem> {
            Self::ensure_copy_id(self).await
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `record_second_primary`")]
        pub async fn note_beside(&self, timeline: u32) -> Result<(), Problem> {
            Self::record_second_primary(self, timeline).await
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `second_primary_timeline`")]
        pub async fn beside_on(&self, id: CopyId) -> Result<Option<u32>, Problem> {
            Self::second_primary_timeline(self, id).await
        }
    }
}

mod postgres_datadir_foreign_data {
    use crate::postgres::Server;
    use surus_pure::problem::Problem;

    impl Server {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `has_foreign_data`")]
        pub fn holds_other_data(&self) -> Result<bool, Problem> {
            Self::has_foreign_data(self)
        }
    }
}

mod postgres_datadir_free_space {
    use crate::postgres::Server;
    use crate::postgres::datadir::free_space::MovedAsideDir;
    use surus_pure::problem::Problem;

    impl Server {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `check_free_space`")]
        pub async fn has_room(&self, size: Option<u64>, replaced: bool) -> Result<(), Problem> {
            Self::check_free_space(self, size, replaced).await
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `moved_aside_dirs`")]
        pub fn set_aside_here(&self) -> Vec<MovedAsideDir> {
            Self::moved_aside_dirs(self)
        }
    }
}

mod postgres_datadir_move_aside {
    use crate::postgres::Server;

    impl Server {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `moved_aside_count`")]
        pub fn kept_aside(&self, suffix: &str) -> usize {
            Self::moved_aside_count(self, suffix)
        }
    }
}

mod postgres_datadir_staging {
    use crate::postgres::Server;
    use crate::postgres::datadir::staging::CopyTarget;
    use surus_pure::problem::Problem;

    impl Server {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `begin_populate`")]
        pub async fn begin_fill(&self, work: &str) -> Result<CopyTarget, Problem> {
            Self::begin_populate(self, work).await
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `finish_copy`")]
        pub async fn end_copy(&self, target: CopyTarget) -> Result<(), Problem> {
            Self::finish_copy(self, target).await
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `finish_restore`")]
        pub async fn restore_ended(&self, target: CopyTarget, mark: String) -> Result<(), Problem> {
            Self::finish_restore(self, target, mark).await
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `finish_populate`")]
        pub async fn fill_ended(&self, target: CopyTarget, mark: String) -> Result<(), Problem> {
            Self::finish_populate(self, target, mark).await
        }
    }
}

mod postgres {
    use crate::postgres::Server;
    use std::path::Path;
    use surus_pure::problem::Problem;

    impl Server {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `version_mismatch`")]
        pub async fn unfit_for(&self, major: u32) -> Option<Problem> {
            Self::version_mismatch(self, major).await
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `has_access`")]
        pub async fn may(&self, path: &Path, flag: &str) -> bool {
            Self::has_access(self, path, flag).await
        }
    }
}

mod postgres_postmaster_server_log {
    use crate::postgres::Server;
    use surus_pure::problem::Problem;

    impl Server {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `log_tail`")]
        pub fn last_words(&self) -> String {
            Self::log_tail(self)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `truncate_log`")]
        pub fn shorten_log(&self) -> Result<(), Problem> {
            Self::truncate_log(self)
        }
    }
}

mod postgres_postmaster_start {
    use crate::postgres::Server;
    use surus_pure::problem::Problem;

    impl Server {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `was_started_by_surus`")]
        pub fn is_our_own(&self, pid: i32) -> Result<bool, Problem> {
            Self::was_started_by_surus(self, pid)
        }
    }
}

mod postgres_postmaster_start_stale_state {
    use crate::postgres::Server;
    use surus_pure::problem::Problem;

    impl Server {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `kill_orphans`")]
        pub fn end_orphans(&self) -> Result<usize, Problem> {
            Self::kill_orphans(self)
        }
    }
}

mod postgres_postmaster_stop {
    use crate::postgres::Server;
    use crate::postgres::process::pidfd::ProcessHandle;
    use std::sync::Arc;
    use surus_pure::problem::Problem;

    impl Server {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `postmaster_handle`")]
        pub async fn hold_postmaster(&self) -> Result<Option<Arc<ProcessHandle>>, Problem> {
            Self::postmaster_handle(self).await
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `kill_orphaned_commands`")]
        pub async fn kill_leftovers(&self) -> Result<usize, Problem> {
            Self::kill_orphaned_commands(self).await
        }
    }
}

mod postgres_process_backends {
    use crate::postgres::process::backends::{DirMatcher, ServerProcess};
    use surus_pure::problem::Problem;

    impl ServerProcess {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `is_single_user`")]
        pub fn is_alone(&self) -> bool {
            Self::is_single_user(self)
        }
    }

    impl DirMatcher {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `processes`")]
        pub fn inhabitants(&self) -> Result<Vec<ServerProcess>, Problem> {
            Self::processes(self)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `matches`")]
        pub fn holds(&self, pid: i32) -> Result<bool, Problem> {
            Self::matches(self, pid)
        }
    }
}

mod postgres_process_callback {
    use crate::postgres::process::callback::{CallbackResult, Callbacks};
    use std::collections::BTreeMap;

    impl Callbacks {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `last_results`")]
        pub fn ends(&self) -> BTreeMap<&'static str, CallbackResult> {
            Self::last_results(self)
        }
    }
}

mod postgres_process_command {
    use crate::os::account::Account;
    use crate::postgres::process::command::Program;
    use std::path::Path;
    use surus_pure::problem::Problem;

    impl Program {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `from_command_line`")]
        pub fn from_words(
            command: &str,
            mark: &Path,
            run_as: Option<&Account>,
        ) -> Result<Program, Problem> {
            Self::from_command_line(command, mark, run_as)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `allow_background_processes`")]
        pub fn leaves_background(self) -> Program {
            Self::allow_background_processes(self)
        }
    }
}

mod postgres_process_pidfd {
    use crate::postgres::process::pidfd::{PostmasterTracker, ProcessHandle};
    use std::path::Path;
    use std::time::Duration;
    use surus_pure::problem::Problem;

    impl ProcessHandle {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `has_exited`")]
        pub fn is_ended(&self) -> bool {
            Self::has_exited(self)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `exited`")]
        pub async fn ended(&self) {
            Self::exited(self).await
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `exited_within`")]
        pub async fn ended_within(&self, limit: Duration) -> bool {
            Self::exited_within(self, limit).await
        }
    }

    impl PostmasterTracker {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `state_dir`")]
        pub fn home(&self) -> Option<&Path> {
            Self::state_dir(self)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `with_state_dir`")]
        pub fn noted_in(state_dir: &Path) -> PostmasterTracker {
            Self::with_state_dir(state_dir)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `next_conf_generation`")]
        pub fn begin_files(&self) -> u64 {
            Self::next_conf_generation(self)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `has_newer_conf`")]
        pub fn has_newer_files(&self, number: u64) -> bool {
            Self::has_newer_conf(self, number)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `record_conf_generation`")]
        pub fn note_files(&self, number: u64) {
            Self::record_conf_generation(self, number)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `forget_exited`")]
        pub fn forget_ended(&self) {
            Self::forget_exited(self)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `recorded_pid`")]
        pub fn noted(&self) -> Result<Option<i32>, Problem> {
            Self::recorded_pid(self)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `record_promotion`")]
        pub fn note_promotion(&self, pid: i32) -> Result<(), Problem> {
            Self::record_promotion(self, pid)
        }
    }
}

mod postgres_provision_initdb {
    use crate::postgres::{Connection, Server};

    impl Server {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `with_verified_host`")]
        pub async fn certified(
            &self,
            to: Connection,
            passfile: impl Fn(&Connection) -> String,
        ) -> Connection {
            Self::with_verified_host(self, to, passfile).await
        }
    }
}

mod postgres_recovery_conflicts {
    use crate::postgres::Server;
    use std::convert::Infallible;

    impl Server {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `terminate_conflicting_sessions`")]
        pub async fn end_conflicts(&self) -> Infallible {
            Self::terminate_conflicting_sessions(self).await
        }
    }
}

mod postgres_recovery_restore_command {
    use crate::postgres::Server;
    use surus_pure::problem::Problem;

    impl Server {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `exited_in_archive_recovery`")]
        pub async fn ended_in_archive_recovery(&self) -> Result<bool, Problem> {
            Self::exited_in_archive_recovery(self).await
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `exited_on_new_timeline`")]
        pub async fn ended_on_new_timeline(&self, timeline: u32) -> Result<bool, Problem> {
            Self::exited_on_new_timeline(self, timeline).await
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `wait_for_missing_segment`")]
        pub async fn misses_segment(&self) -> String {
            Self::wait_for_missing_segment(self).await
        }
    }
}

mod postgres_recovery_timelines {
    use crate::postgres::Server;
    use crate::postgres::wal::archive_history::{Archiving, HistoryArchiving};
    use surus_pure::postgres::format::backup_label::BackupLabel;
    use surus_pure::postgres::format::controldata::Control;
    use surus_pure::problem::Problem;

    impl Server {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `diverges_from_newest_timeline`")]
        pub fn is_off_the_newest_way(
            &self,
            control: &Control,
            label: Option<&BackupLabel>,
        ) -> Result<bool, Problem> {
            Self::diverges_from_newest_timeline(self, control, label)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `archive_histories_up_to`")]
        pub async fn archive_way_to(
            &self,
            timeline: u32,
            archiving: &Archiving,
        ) -> Result<HistoryArchiving, Problem> {
            Self::archive_histories_up_to(self, timeline, archiving).await
        }
    }
}

mod postgres_recovery_walreceiver {
    use crate::postgres::Server;
    use surus_pure::problem::Problem;

    impl Server {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `stop_wal_receiver`")]
        pub async fn end_receiver(&self) -> Result<(), Problem> {
            Self::stop_wal_receiver(self).await
        }
    }
}

mod postgres_replication_identify_system {
    use crate::postgres::Server;
    use surus_pure::postgres::wal::timeline_history::{Lineage, Switch};
    use surus_pure::problem::Problem;

    impl Server {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `was_second_primary`")]
        pub async fn wrote_beside(
            &self,
            leader: &Lineage,
            has_led: impl Fn(u32, &[Switch]) -> bool,
        ) -> Result<Option<String>, Problem> {
            Self::was_second_primary(self, leader, has_led).await
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `timeline_collision`")]
        pub async fn namesake(&self, leader: &Lineage) -> Result<Option<String>, Problem> {
            Self::timeline_collision(self, leader).await
        }
    }
}

mod postgres_wal_archive_pending {
    use crate::postgres::Server;
    use crate::postgres::wal::archive_history::Archiving;
    use crate::postgres::wal::archive_pending::{ArchiveOutcome, Originals};
    use std::path::PathBuf;
    use std::time::Duration;
    use surus_pure::problem::Problem;

    impl Server {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `preserved_files`")]
        pub fn kept_for_archive(&self) -> Result<Vec<String>, Problem> {
            Self::preserved_files(self)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `archive_waiting`")]
        pub async fn hand_to_archive(
            &self,
            command: &str,
            waiting: Vec<String>,
            timeout: Duration,
        ) -> Result<ArchiveOutcome, Problem> {
            Self::archive_waiting(self, command, waiting, timeout).await
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `preserve_unarchived`")]
        pub async fn keep_unarchived(
            &self,
            files: &[String],
            originals: Originals,
        ) -> Result<PathBuf, Problem> {
            Self::preserve_unarchived(self, files, originals).await
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `archive_preserved`")]
        pub async fn offer_kept(
            &self,
            archiving: &Archiving,
            refused_max: Duration,
            last: &mut String,
        ) -> Result<ArchiveOutcome, Problem> {
            Self::archive_preserved(self, archiving, refused_max, last).await
        }
    }
}

mod postgres_wal_archive_status {
    use crate::postgres::Server;
    use surus_pure::problem::Problem;

    impl Server {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `segments_without_status`")]
        pub fn segments_without_note(&self) -> Result<Vec<String>, Problem> {
            Self::segments_without_status(self)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `mark_ready_for_archive`")]
        pub fn note_waiting(&self, segments: &[String]) -> Result<(), Problem> {
            Self::mark_ready_for_archive(self, segments)
        }
    }
}

mod postgres_wal_end_of_wal {
    use crate::postgres::Server;
    use surus_pure::postgres::wal::lsn::Lsn;
    use surus_pure::problem::Problem;

    impl Server {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `end_of_received_wal`")]
        pub async fn held_wal(&self, replayed: Lsn) -> Result<Lsn, Problem> {
            Self::end_of_received_wal(self, replayed).await
        }
    }
}

mod postgres_wal_prune {
    use crate::postgres::Server;
    use surus_pure::postgres::wal::lsn::Lsn;
    use surus_pure::problem::Problem;

    impl Server {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `free_wal_space`")]
        pub async fn make_room_for_wal(
            &self,
            wanted: u64,
            divergence: Lsn,
            waiting: Vec<String>,
        ) -> Result<(), Problem> {
            Self::free_wal_space(self, wanted, divergence, waiting).await
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `has_space_for_segment`")]
        pub fn fits_a_segment(&self) -> bool {
            Self::has_space_for_segment(self)
        }
    }
}

mod rest_server_interface {
    use crate::rest::server::interface::Interface;
    use surus_pure::config::Config;
    use surus_pure::problem::Problem;

    impl Interface {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `reconfigure_tls`")]
        pub fn encrypt(&self, config: &Config) -> Result<(), Problem> {
            Self::reconfigure_tls(self, config)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `certificate_expires_at`")]
        pub fn certificate_ends_at(&self) -> Option<i64> {
            Self::certificate_expires_at(self)
        }
    }
}

mod rest_client {
    use crate::rest_client::Client;

    impl Client {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `endpoints`")]
        pub fn doors(&self) -> &[String] {
            Self::endpoints(self)
        }
    }
}

mod storage_journal {
    use crate::storage::journal::Journal;
    use std::io;
    use std::path::{Path, PathBuf};

    impl Journal {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `open_or_recreate`")]
        pub fn open_or_begin_anew(path: &Path) -> io::Result<(Journal, Option<String>)> {
            Self::open_or_recreate(path)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `move_aside_if_used`")]
        pub fn leave_behind(path: &Path) -> io::Result<Option<PathBuf>> {
            Self::move_aside_if_used(path)
        }
    }
}

mod storage_raft_log {
    use crate::storage::raft_log::PrivateKey;
    use std::io;

    impl PrivateKey {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `generate`")]
        pub fn draw() -> io::Result<PrivateKey> {
            Self::generate()
        }
    }
}
