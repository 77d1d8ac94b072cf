//! Checks that any text parses to a renderable, executable chart or to a list of errors.
#![no_main]
libfuzzer_sys::fuzz_target!(|bytes: &[u8]| surus_fuzz::chart::source(bytes));
