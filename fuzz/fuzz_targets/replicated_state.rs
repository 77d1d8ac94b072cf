//! Checks that every node gets the same result from any commands on any snapshot.
#![no_main]
libfuzzer_sys::fuzz_target!(|bytes: &[u8]| surus_fuzz::replicated::state(bytes));
