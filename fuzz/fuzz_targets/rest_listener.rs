//! Checks that no bytes on a REST connection cause a panic or stop the listener.
#![no_main]
libfuzzer_sys::fuzz_target!(|bytes: &[u8]| surus_host::fuzz::rest_listener(bytes));
