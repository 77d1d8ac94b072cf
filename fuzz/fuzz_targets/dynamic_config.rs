//! Checks that any JSON can be stored, read and patched as the dynamic configuration.
#![no_main]
libfuzzer_sys::fuzz_target!(|bytes: &[u8]| surus_fuzz::config::dynamic(bytes));
