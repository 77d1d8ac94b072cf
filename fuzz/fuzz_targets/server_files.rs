//! Checks that no control data, postmaster.pid, backup_label or timeline history causes a panic.
#![no_main]
libfuzzer_sys::fuzz_target!(|bytes: &[u8]| surus_fuzz::texts::server_files(bytes));
