//! Checks that each flow's machine keeps its invariants under any sequence of events and results.
#![no_main]
libfuzzer_sys::fuzz_target!(|bytes: &[u8]| surus_fuzz::flows::inputs(bytes));
