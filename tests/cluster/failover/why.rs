//! Tests of `ctl why` after each cause of a change of primary.
