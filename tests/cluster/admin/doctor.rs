//! Tests of `surus doctor` on real clusters.
