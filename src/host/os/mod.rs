//! Operating system services: files, processes, OS users, clocks, sockets and systemd.
pub mod account;
pub mod clock;
pub mod environment;
pub mod fs;
pub mod input_file;
pub(crate) mod io_uring;
pub(crate) mod keepalive;
pub mod listen;
pub mod private_file;
pub mod privileges;
pub mod procfs;
pub(crate) mod pulse;
pub mod rlimit;
pub mod rng;
pub(crate) mod systemd;
pub mod ticker;
pub(crate) mod timer_slack;
