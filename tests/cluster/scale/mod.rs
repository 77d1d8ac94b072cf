//! Large, slow and busy servers. Each test needs the whole machine, so it is ignored by default and
//! runs in a separate part of the full tier.
mod busy_primary;
mod large_server;
mod observer;
mod slow_io;
