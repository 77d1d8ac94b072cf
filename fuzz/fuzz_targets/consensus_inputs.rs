//! Checks that consensus safely handles any message from an authenticated peer.
#![no_main]
libfuzzer_sys::fuzz_target!(|bytes: &[u8]| surus_host::fuzz::consensus_inputs(bytes));
