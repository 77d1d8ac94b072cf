//! Allocates ports for servers that start later. A port that is free now could be given to another
//! test in the meantime, so each process reserves blocks of ports for its lifetime.
//!
//! A process holds a block by binding an abstract Unix socket named after it. Such a socket has no
//! file and is released when the process exits.
use std::net::TcpListener;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixListener};
use std::sync::Mutex;

use rustix::rand::{GetRandomFlags, getrandom};

const BLOCK: u16 = 100;
/// The first port of the first block. The blocks are below the ephemeral port range (from 32768)
/// and below the fixed ports that some tests use.
const FIRST: u16 = 10_000;
const BLOCKS: u16 = 180;

/// The blocks held by this process, and the unused ports of the last one.
static RESERVED: Mutex<(Vec<UnixListener>, Vec<u16>)> = Mutex::new((Vec::new(), Vec::new()));

/// Returns `count` free ports in ascending order. No other process gets the same ports.
pub fn free_ports(count: usize) -> Vec<u16> {
    let mut reserved = RESERVED.lock().expect("the mutex is not poisoned");
    let (held, left) = &mut *reserved;
    while left.len() < count {
        let (listener, first) = reserve_block();
        held.push(listener);
        let is_free = |port: &u16| TcpListener::bind(("0.0.0.0", *port)).is_ok();
        *left = (first..first + BLOCK).filter(is_free).collect();
    }
    left.drain(..count).collect()
}

fn reserve_block() -> (UnixListener, u16) {
    let mut bytes = [0u8; 2];
    getrandom(&mut bytes, GetRandomFlags::empty()).expect("getrandom succeeds");
    let start = u16::from_ne_bytes(bytes) % BLOCKS;
    let mut blocks = (start..BLOCKS).chain(0..start).map(|number| FIRST + number * BLOCK);
    let try_reserve = |first: u16| {
        let name = SocketAddr::from_abstract_name(format!("surus-test-ports-{first}")).ok()?;
        Some((UnixListener::bind_addr(&name).ok()?, first))
    };
    blocks.find_map(try_reserve).expect("a block of ports that no other test holds")
}
