//! Checks that any join token either round-trips or is rejected.
#![no_main]
libfuzzer_sys::fuzz_target!(|bytes: &[u8]| surus_host::fuzz::join_token(bytes));
