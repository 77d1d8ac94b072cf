//! Tests of what the daemon logs during a failover.
