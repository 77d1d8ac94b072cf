//! Deprecated forwarders for the renamed public methods of `surus_sim`.

mod check {
    use crate::check::Checks;
    use surus_pure::cluster::Millis;

    impl Checks {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `record`")]
        pub fn note(&mut self, promise: &'static str, finding: Option<String>) {
            Self::record(self, promise, finding)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `violate`")]
        pub fn broken(&mut self, promise: &'static str, what: String) {
            Self::violate(self, promise, what)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `duration_of`")]
        pub fn lasted(&mut self, what: &'static str, holds: bool, now: Millis) -> Millis {
            Self::duration_of(self, what, holds, now)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `record_transition`")]
        pub fn walked(&mut self, flow: &'static str, from: &str, to: &str) {
            Self::record_transition(self, flow, from, to)
        }
    }
}

mod cli_args {
    use crate::cli::SimArgs;

    impl SimArgs {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `repro_command`")]
        pub fn again(&self, seed: u64) -> String {
            Self::repro_command(self, seed)
        }
    }
}

mod engine_context {
    use crate::engine::context::Context;

    impl Context {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `incarnation`")]
        pub fn life(&self, node: usize) -> u64 {
            Self::incarnation(self, node)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `next_incarnation`")]
        pub fn begin_life(&mut self, node: usize) {
            Self::next_incarnation(self, node)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `next_serial`")]
        pub fn fresh(&mut self) -> u64 {
            Self::next_serial(self)
        }
    }
}

mod engine_event {
    use crate::engine::event::Event;

    impl Event {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `fingerprint_parts`")]
        pub fn mark(&self) -> (u8, u64, u64) {
            Self::fingerprint_parts(self)
        }
    }
}

mod engine_world {
    use crate::engine::world::World;

    impl World {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `is_healthy`")]
        pub fn is_well(&self) -> bool {
            Self::is_healthy(self)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `describe_state`")]
        pub fn standing(&self) -> String {
            Self::describe_state(self)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `collect_transitions`")]
        pub fn note_transitions(&mut self) {
            Self::collect_transitions(self)
        }
    }
}

mod fault {
    use crate::fault::Fault;

    impl Fault {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `node_numbers`")]
        pub fn numbers(&self) -> Vec<usize> {
            Self::node_numbers(self)
        }
    }
}

mod fault_tag {
    use crate::engine::rng::Rng;
    use crate::fault::Tag;

    impl Tag {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `random`")]
        pub fn drawn(rng: &mut Rng) -> Tag {
            Self::random(rng)
        }
    }
}

mod fault_target {
    use crate::engine::rng::Rng;
    use crate::fault::Target;

    impl Target {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `random`")]
        pub fn draw(rng: &mut Rng, nodes: usize) -> Target {
            Self::random(rng, nodes)
        }
    }
}

mod model_daemon {
    use crate::driver::situation_inputs::IdleSituation;
    use crate::model::daemon::Daemon;
    use surus_pure::postgres::wal::lsn::Lsn;

    impl Daemon {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `record_leader_position`")]
        pub fn note_leader(&mut self, epoch: u64, position: Lsn) {
            Self::record_leader_position(self, epoch, position)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `idle_situation`")]
        pub fn rest(&self) -> Option<&IdleSituation> {
            Self::idle_situation(self)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `is_building`")]
        pub fn builds(&self) -> bool {
            Self::is_building(self)
        }
    }
}

mod model_disk {
    use crate::model::disk::DurableLog;
    use surus_pure::cluster::state::ClusterState;

    impl DurableLog {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `from_state`")]
        pub fn standing(state: &ClusterState, term: u64, arg2: (Vec<u64>, Vec<u64>)) -> DurableLog {
            Self::from_state(state, term, arg2)
        }
    }
}

mod model_guard {
    use crate::engine::context::Context;
    use crate::model::guard::Guard;
    use surus_pure::cluster::Millis;

    impl Guard {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `record_write_allowance`")]
        pub fn note_right(&mut self, runs: bool, ctx: &Context) {
            Self::record_write_allowance(self, runs, ctx)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `resume`")]
        pub fn go_on(&mut self, now: Millis) {
            Self::resume(self, now)
        }
    }
}

mod model_host {
    use crate::engine::context::Context;
    use crate::model::host::Host;
    use surus_pure::consensus::message::Greeting;

    impl Host {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `hello`")]
        pub fn greeting(&self) -> Option<Greeting> {
            Self::hello(self)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `restore_power`")]
        pub fn give_power(&mut self, ctx: &mut Context) {
            Self::restore_power(self, ctx)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `accepts_identity`")]
        pub fn knows(&self, other: &Host) -> bool {
            Self::accepts_identity(self, other)
        }
    }
}

mod model_network {
    use crate::engine::context::Context;
    use crate::model::network::Network;
    use surus_pure::consensus::message::Greeting;

    impl Network {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `reconnect`")]
        pub fn mend(&mut self, host: usize) {
            Self::reconnect(self, host)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `send_hello_to_all`")]
        pub fn greet_all(&self, from: usize, hello: &Greeting, ctx: &mut Context) {
            Self::send_hello_to_all(self, from, hello, ctx)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `is_suspended`")]
        pub fn is_asleep(&self, host: usize) -> bool {
            Self::is_suspended(self, host)
        }
    }
}

mod model_remote_site {
    use crate::model::remote_site::RemoteSite;

    impl RemoteSite {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `is_available`")]
        pub fn is_itself(&self) -> bool {
            Self::is_available(self)
        }
    }
}

mod model_watchdog {
    use crate::engine::context::Context;
    use crate::model::watchdog::Watchdog;

    impl Watchdog {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `has_expired`")]
        pub fn is_over(&mut self, ctx: &mut Context) -> bool {
            Self::has_expired(self, ctx)
        }
    }
}

mod plan_config_changes {
    use crate::engine::rng::Rng;
    use crate::plan::config_changes::Settings;

    impl Settings {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `random`")]
        pub fn drawn(rng: &mut Rng, standby: bool) -> Settings {
            Self::random(rng, standby)
        }
    }
}

mod plan_random {
    use crate::plan::{Plan, PlanConstraints};

    impl Plan {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `generate`")]
        pub fn drawn(seed: u64) -> Plan {
            Self::generate(seed)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `generate_with`")]
        pub fn drawn_as(seed: u64, wanted: &PlanConstraints) -> Plan {
            Self::generate_with(seed, wanted)
        }
    }
}

mod postgres {
    use crate::postgres::Postgres;

    impl Postgres {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `is_unfinished_build`")]
        pub fn is_its_builds(&self) -> bool {
            Self::is_unfinished_build(self)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `is_manually_promoted`")]
        pub fn is_made_by_hand(&self) -> bool {
            Self::is_manually_promoted(self)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `responds`")]
        pub fn answers(&self) -> bool {
            Self::responds(self)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `accepts_writes`")]
        pub fn takes_writes(&self) -> bool {
            Self::accepts_writes(self)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `terminate`")]
        pub fn end(&mut self, clean: bool) {
            Self::terminate(self, clean)
        }
    }
}

mod postgres_data_directory {
    use crate::postgres::data_directory::Cluster;
    use crate::postgres::wal::Wal;
    use surus_pure::postgres::wal::timeline_history::LastRun;

    impl Cluster {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `complete`")]
        pub fn whole(system_identifier: u64, wal: Wal, standby: bool) -> Cluster {
            Self::complete(system_identifier, wal, standby)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `last_run`")]
        pub fn left(&self) -> LastRun {
            Self::last_run(self)
        }
    }
}

mod postgres_slots {
    use crate::postgres::slots::Slots;
    use surus_pure::cluster::slots::Step;
    use surus_pure::postgres::wal::lsn::Lsn;

    impl Slots {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `apply`")]
        pub fn take(&mut self, name: &str, step: Step, end: Lsn) {
            Self::apply(self, name, step, end)
        }
    }
}

mod postgres_wal {
    use crate::postgres::wal::Wal;

    impl Wal {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `truncate`")]
        pub fn cut(&mut self, length: usize) {
            Self::truncate(self, length)
        }
    }
}

mod runner_corpus {
    use crate::runner::corpus::Corpus;

    impl Corpus {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `coverage`")]
        pub fn met(&self) -> usize {
            Self::coverage(self)
        }
    }
}
