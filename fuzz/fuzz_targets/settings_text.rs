//! Checks that any user-written setting is parsed or rejected without panicking.
#![no_main]
libfuzzer_sys::fuzz_target!(|bytes: &[u8]| surus_fuzz::texts::settings(bytes));
