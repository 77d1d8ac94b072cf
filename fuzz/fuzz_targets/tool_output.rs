//! Checks that any command output is parsed or rejected without panicking.
#![no_main]
libfuzzer_sys::fuzz_target!(|bytes: &[u8]| surus_fuzz::texts::tool_output(bytes));
