//! Tests of clusters that `surus init` configures.
