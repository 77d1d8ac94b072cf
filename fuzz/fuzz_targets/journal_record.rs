//! Checks that any journal record that parses resumes in a valid state.
#![no_main]
libfuzzer_sys::fuzz_target!(|bytes: &[u8]| surus_fuzz::journal::record(bytes));
