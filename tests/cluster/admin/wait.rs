//! Tests of `ctl wait` and `ctl dsn --multi`.
