//! Checks that any file and environment yield a configuration or a list of errors.
#![no_main]
libfuzzer_sys::fuzz_target!(|bytes: &[u8]| surus_fuzz::config::file(bytes));
