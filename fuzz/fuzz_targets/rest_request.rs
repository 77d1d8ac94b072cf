//! Checks that every REST request gets a response.
#![no_main]
libfuzzer_sys::fuzz_target!(|bytes: &[u8]| surus_fuzz::rest::request(bytes));
