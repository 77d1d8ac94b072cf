//! Checks that any peer frame is parsed or rejected without panicking.
#![no_main]
libfuzzer_sys::fuzz_target!(|bytes: &[u8]| surus_host::fuzz::peer_frame(bytes));
