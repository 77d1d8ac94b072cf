//! The REST API server and its current address, which a reload may change.
use std::cell::RefCell;
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use actix_web::dev::{Server, ServerHandle};

use super::tls::Tls;
use crate::os::procfs::blocking;
use crate::rest::handle::Handle;
use crate::rest::{current, serve_at};
use surus_pure::config::{Config, HostPort};
use surus_pure::problem::Problem;

/// Time allowed for responding to the request that changed the address.
const RESPONSE_GRACE: Duration = Duration::from_millis(200);

/// A running REST API server.
pub struct Interface {
    pub(crate) handle: Handle,
    tls: Arc<Tls>,
    now: RefCell<(HostPort, ServerHandle)>,
}

impl Interface {
    /// Starts serving on `listen`.
    ///
    /// # Errors
    /// Returns an error that names the address that cannot be bound or the TLS file that cannot be
    /// used.
    pub fn open(handle: Handle, listen: &HostPort) -> io::Result<Rc<Interface>> {
        let tls = Tls::of(&current(&handle)).map_err(io::Error::other)?;
        let server = serve_at(handle.clone(), listen, tls.clone())?;
        let now = RefCell::new((listen.clone(), server.handle()));
        actix::spawn(server);
        Ok(Rc::new(Interface { handle, tls, now }))
    }

    /// Applies this TLS configuration to new connections. Open connections are not affected.
    ///
    /// # Errors
    /// Returns an error if a file is unusable. The previous configuration then stays in effect.
    pub fn reconfigure_tls(&self, config: &Config) -> Result<(), Problem> {
        self.tls.replace(config)
    }

    /// Returns the fingerprint of the node's self-signed certificate, if the node presents it.
    pub fn own_fingerprint(&self) -> Option<String> {
        self.tls.own_fingerprint()
    }

    /// Returns the last second (Unix time) at which the presented certificate, if any, is valid.
    pub fn certificate_expires_at(&self) -> Option<i64> {
        self.tls.ends_at()
    }

    /// Reloads a certificate whose files were replaced, as the next connection would. Runs on a
    /// blocking thread, because the disk may be slow.
    pub async fn renew_certificate(&self) {
        let tls = self.tls.clone();
        blocking(move || tls.renew()).await.ok();
    }

    /// Moves the server to `listen`. Requests in progress are completed at the old address.
    ///
    /// # Errors
    /// Returns an error if the address cannot be bound. The server then stays at its current
    /// address.
    pub fn move_to(self: &Rc<Self>, listen: &HostPort) -> Result<(), Problem> {
        let current_address = self.now.borrow().0.clone();
        match serve_at(self.handle.clone(), listen, self.tls.clone()) {
            Ok(server) => {
                let old = self.replace_server(listen, server);
                actix::spawn(async move { old.stop(true).await });
                Ok(())
            }
            // The port may be in use by this server's current listener.
            Err(error)
                if error.kind() == io::ErrorKind::AddrInUse
                    && current_address.port == listen.port =>
            {
                actix::spawn(self.clone().rebind_same_port(current_address, listen.clone()));
                Ok(())
            }
            Err(error) => Err(error.to_string().into()),
        }
    }

    /// Moves to another address with the same port. The old listener is closed first, and reopened
    /// if the new one fails.
    async fn rebind_same_port(self: Rc<Self>, from: HostPort, to: HostPort) {
        tokio::time::sleep(RESPONSE_GRACE).await;
        let old = self.now.borrow().1.clone();
        old.stop(true).await;
        for listen in [&to, &from] {
            match serve_at(self.handle.clone(), listen, self.tls.clone()) {
                Ok(server) => {
                    self.replace_server(listen, server);
                    return;
                }
                Err(error) => tracing::error!(%error, "could not open the REST API listener"),
            }
        }
    }

    fn replace_server(&self, listen: &HostPort, server: Server) -> ServerHandle {
        let fresh = (listen.clone(), server.handle());
        actix::spawn(server);
        self.now.replace(fresh).1
    }

    /// Stops the server.
    pub async fn close(&self) {
        let server = self.now.borrow().1.clone();
        server.stop(false).await;
    }
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};
    use std::os::unix::net::UnixStream;

    use super::*;
    use crate::rest::server::unix_socket::NAME;

    fn handle() -> Handle {
        let text = "scope: s\nname: n\nraft: {data_dir: /r, self_addr: '127.0.0.1:1'}\nrestapi: {listen: 'h:1'}\n";
        Handle::fake(text)
    }

    /// The address may have been changed precisely so that some hosts cannot reach the server.
    #[actix::test]
    async fn moved_server_closes_old_address() {
        let free = [(); 3].map(|()| TcpListener::bind("127.0.0.1:0").expect("a free port"));
        let [first, second, third] =
            free.map(|it| it.local_addr().expect("the listener is bound").port());
        let at = |port| HostPort { host: "127.0.0.1".into(), port };
        let interface = Interface::open(handle(), &at(first)).expect("the server starts");
        let is_listening = |port| TcpStream::connect(("127.0.0.1", port)).is_ok();
        for (old, new) in [(first, second), (second, third)] {
            interface.move_to(&at(new)).expect("the server moves");
            assert!(is_listening(new));
            let left = async {
                while is_listening(old) {
                    tokio::time::sleep(Duration::from_millis(5)).await;
                }
            };
            assert!(tokio::time::timeout(Duration::from_secs(10), left).await.is_ok(), "{old}");
        }
        interface.close().await;
    }

    /// Otherwise a typo in the configuration would make the node unreachable for operators.
    #[actix::test]
    async fn failed_move_restores_old_address() {
        let conflicting = TcpListener::bind("127.0.0.2:0").expect("a free port");
        let port = conflicting.local_addr().expect("the listener is bound").port();
        let at = |host: &str| HostPort { host: host.into(), port };
        let interface = Interface::open(handle(), &at("127.0.0.1")).expect("the server starts");
        interface.clone().rebind_same_port(at("127.0.0.1"), at("*")).await;
        assert!(TcpStream::connect(("127.0.0.1", port)).is_ok());
        interface.close().await;
    }

    /// Local operators must still be able to connect without a password after a reload with a wrong
    /// port.
    /// Spec: SEC-24.
    #[actix::test]
    async fn failed_move_keeps_unix_socket() {
        let dir = tempfile::tempdir().expect("a directory");
        let handle = handle();
        let mut config = Config::clone(&current(&handle));
        config.raft.data_dir = dir.path().to_owned();
        *handle.config.write().expect("no thread panics") = Arc::new(config);
        let taken = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let at = |port| HostPort { host: "127.0.0.1".into(), port };
        let interface = Interface::open(handle, &at(0)).expect("the server starts");
        assert!(
            interface
                .move_to(&at(taken.local_addr().expect("the listener is bound").port()))
                .is_err()
        );
        assert!(UnixStream::connect(dir.path().join(NAME)).is_ok());
        interface.close().await;
    }
}
