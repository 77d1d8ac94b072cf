//! The unencrypted transport of the REST client, over a TCP socket or a Unix socket.
use std::fmt;
use std::io::{self, Read, Write};
use std::os::fd::AsFd;

use rustix::net::sockopt::{Timeout, set_socket_timeout};
use ureq::Error;
use ureq::unversioned::transport::{
    Buffers, ConnectionDetails, LazyBuffers, NextTimeout, Transport,
};

/// A connection over a blocking socket.
pub struct Connected<S> {
    buffers: LazyBuffers,
    stream: S,
    /// Whether the connection cannot be intercepted, so that an `https` address needs no TLS.
    is_private: bool,
}

impl<S: AsFd> Connected<S> {
    pub fn new(stream: S, details: &ConnectionDetails) -> Self {
        let config = details.config;
        let buffers = LazyBuffers::new(config.input_buffer_size(), config.output_buffer_size());
        Connected { buffers, stream, is_private: false }
    }

    /// Marks a connection that cannot be intercepted.
    pub fn private(self) -> Self {
        Connected { is_private: true, ..self }
    }

    fn set_timeout(&self, direction: Timeout, timeout: NextTimeout) -> io::Result<()> {
        Ok(set_socket_timeout(&self.stream, direction, timeout.not_zero().map(|limit| *limit))?)
    }
}

impl<S> fmt::Debug for Connected<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Connected")
    }
}

/// Reports an expired socket timeout as the request's timeout. `TimedOut` means that the peer is
/// dead, and remains an I/O error.
fn transport_error(error: io::Error, timeout: NextTimeout) -> Error {
    match error.kind() {
        io::ErrorKind::WouldBlock => Error::Timeout(timeout.reason),
        _ => error.into(),
    }
}

impl<S: AsFd + Read + Write + Send + Sync + 'static> Transport for Connected<S> {
    fn buffers(&mut self) -> &mut dyn Buffers {
        &mut self.buffers
    }

    fn transmit_output(&mut self, amount: usize, timeout: NextTimeout) -> Result<(), Error> {
        self.set_timeout(Timeout::Send, timeout)?;
        let sent = self.stream.write_all(&self.buffers.output()[..amount]);
        sent.map_err(|error| transport_error(error, timeout))
    }

    fn await_input(&mut self, timeout: NextTimeout) -> Result<bool, Error> {
        self.set_timeout(Timeout::Recv, timeout)?;
        let amount = loop {
            match self.stream.read(self.buffers.input_append_buf()) {
                // A read with a timeout is not restarted after a signal, such as SIGCHLD.
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                read => break read.map_err(|error| transport_error(error, timeout))?,
            }
        };
        self.buffers.input_appended(amount);
        Ok(amount > 0)
    }

    /// Connections are not reused.
    fn is_open(&mut self) -> bool {
        false
    }

    fn is_tls(&self) -> bool {
        self.is_private
    }
}
