//! Checks that any control data, postmaster.pid, backup_label or timeline history is parsed or
//! rejected without panicking.
#![no_main]
libfuzzer_sys::fuzz_target!(|bytes: &[u8]| surus::sim::fuzz::texts::server_files(bytes));
