//! Checks that any stored Raft log with valid checksums can be restored and used.
#![no_main]
libfuzzer_sys::fuzz_target!(|bytes: &[u8]| surus_host::fuzz::stored_log(bytes));
