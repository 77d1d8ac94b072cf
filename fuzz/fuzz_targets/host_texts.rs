//! Checks that the parsers that only the host uses accept or reject any text without panicking.
#![no_main]
libfuzzer_sys::fuzz_target!(|bytes: &[u8]| surus_host::fuzz::host_texts(bytes));
