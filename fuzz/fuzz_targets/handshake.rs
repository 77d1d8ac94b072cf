//! Checks that every connection is rejected unless the peer authenticates as required.
#![no_main]
libfuzzer_sys::fuzz_target!(|bytes: &[u8]| surus_host::fuzz::handshake(bytes));
