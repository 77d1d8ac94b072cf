//! Tests of the metrics of a real cluster.
