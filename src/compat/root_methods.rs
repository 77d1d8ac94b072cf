//! Deprecated forwarders for the renamed public methods of `surus`.

mod demo_cluster_view {
    use crate::demo::cluster_view::Picture;
    use crate::demo::watch::PollResult;

    impl Picture {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `record`")]
        pub fn take(&mut self, poll: PollResult) -> Option<String> {
            Self::record(self, poll)
        }
    }
}

mod demo_daemons {
    use crate::demo::daemons::Fleet;
    use std::time::Instant;

    impl Fleet {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `crash_looping_node`")]
        pub fn hopeless(&self, starts: u32) -> Option<&str> {
            Self::crash_looping_node(self, starts)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `supervise`")]
        pub fn tend(&mut self, now: Instant) -> Vec<String> {
            Self::supervise(self, now)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `all_exited`")]
        pub fn all_ended(&mut self) -> bool {
            Self::all_exited(self)
        }
    }
}

mod demo_plan {
    use crate::demo::plan::{Passwords, Plan};
    use anyhow::Result;

    impl Plan {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `suggested_commands`")]
        pub fn invitation(&self) -> String {
            Self::suggested_commands(self)
        }
    }

    impl Passwords {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `generate`")]
        pub fn draw() -> Result<Passwords> {
            Self::generate()
        }
    }
}

mod demo_screen {
    use crate::demo::screen::Screen;

    impl Screen {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `print_message`")]
        pub fn say(&mut self, line: &str) {
            Self::print_message(self, line)
        }
    }
}

mod demo_watch {
    use crate::demo::watch::{PollResult, Watch};

    impl Watch {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `results`")]
        pub fn news(&self) -> Vec<PollResult> {
            Self::results(self)
        }
    }
}
