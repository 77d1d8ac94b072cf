//! Connects to the local server, either through its Unix socket as the PostgreSQL OS user (for
//! `peer` authentication) or through TCP with TLS according to libpq's `sslmode`.
use std::os::unix::net::UnixStream as BlockingStream;
use std::path::{Path, PathBuf};

use rustix::net::{
    AddressFamily, SocketAddrUnix, SocketFlags, SocketType, connect as connect_socket, socket_with,
};
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, UnixStream};
use tokio::sync::Mutex;
use tokio::task::JoinHandle;
use tokio_postgres::config::{ChannelBinding, SslMode as Wanted, SslNegotiation};
use tokio_postgres::tls::{MakeTlsConnect, TlsConnect};
use tokio_postgres::{CancelToken, Client, Config, NoTls};
use tokio_postgres_rustls::MakeRustlsConnect;

use super::error::{Refusal, refusal};
use super::permits::{self, Permit};
use crate::os::account::Account;
use crate::os::fs::Files;
use crate::os::keepalive;
use crate::os::procfs::blocking_serialized;
use crate::postgres::Connection;
use crate::tls::libpq::{self, SslMode, keyword};
use surus_pure::postgres::connection_security::{
    negotiates_directly, refused_in_own_sessions, sslmode,
};
use surus_pure::postgres::format::postmaster_pid;
use surus_pure::problem::{Problem, ResultExt, problem};

/// The ALPN protocol name, which the server requires with `sslnegotiation=direct`.
const ALPN_PROTOCOL: &[u8] = b"postgresql";

/// Held while a thread accesses the lock file or the socket, so that a hung disk blocks one thread
/// instead of one per attempt.
static SOCKET_ACCESS: Mutex<()> = Mutex::const_new(());
/// Like [`SOCKET_ACCESS`], for the TLS files.
static TLS_FILE_ACCESS: Mutex<()> = Mutex::const_new(());

/// A client session and the task that drives its connection.
pub type Open = (Client, JoinHandle<()>);

type Login = (Config, Permit);

/// Settings for connecting through the server's Unix socket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Socket {
    /// The running server's lock file, whose fifth line contains the first socket directory.
    pub pid_file: PathBuf,
    /// OS user to connect as, for `peer` authentication. `None` unless the daemon runs as root.
    pub account: Option<Account>,
    /// Whether the socket is used only if the server refuses a login through TCP.
    pub is_fallback: bool,
}

impl Socket {
    /// Returns the settings for the socket of the server in `data_dir`.
    pub fn of(data_dir: &Path, account: Option<&Account>) -> Socket {
        let pid_file = data_dir.join("postmaster.pid");
        Socket { pid_file, account: account.cloned(), is_fallback: false }
    }
}

impl Connection {
    /// Returns the settings to try after a refused login, if there are any.
    pub(crate) fn fallback(&self) -> Option<Connection> {
        let socket = self.socket.clone().filter(|socket| socket.is_fallback)?;
        Some(Connection { socket: Some(Socket { is_fallback: false, ..socket }), ..self.clone() })
    }
}

/// Opens a session with `config` (user, password, options) at the address of `to`. The caller must
/// apply a timeout. Each security option of `to` is either enforced as in libpq, or the connection
/// is refused before anything is sent.
///
/// # Errors
/// Returns a [`Refusal`], with PostgreSQL's message if there is one.
pub async fn connect(to: &Connection, mut config: Config) -> Result<Open, Refusal> {
    if let Some(unusable) = refused_in_own_sessions(&to.options) {
        return Err(Refusal::Denied(problem!("{unusable}")));
    }
    config.channel_binding(match keyword(&to.options, "channel_binding") {
        Some("require") => ChannelBinding::Require,
        Some("disable") => ChannelBinding::Disable,
        _ => ChannelBinding::Prefer,
    });
    let permit = permits::acquire(to).await;
    let Some(fallback) = to.fallback() else { return log_in(to, (config, permit)).await };
    match log_in(to, (config.clone(), permit.clone())).await {
        Err(refused) if refused.is_denied() => {
            log_in(&fallback, (config, permit)).await.map_err(|_| refused)
        }
        other => other,
    }
}

async fn log_in(to: &Connection, login: Login) -> Result<Open, Refusal> {
    match socket_path(to).await? {
        Some(path) => {
            let address = path.display().to_string();
            open(login, socket_stream(to, path).await?, NoTls, &address).await
        }
        None => connect_by_tcp(to, login).await,
    }
}

/// Returns the running server's socket path, or `None` if it has none or it is not to be used.
pub(crate) async fn socket_path(to: &Connection) -> Result<Option<PathBuf>, Refusal> {
    if to.host.starts_with('/') {
        return Ok(Some(Path::new(&to.host).join(format!(".s.PGSQL.{}", to.port))));
    }
    let Some(socket) = to.socket.clone().filter(|it| !it.is_fallback) else { return Ok(None) };
    let read = move || Files::of(socket.account.as_ref()).read(&socket.pid_file);
    let read = blocking_serialized(&SOCKET_ACCESS, read).await;
    let text = read.and_then(|read| read).map_err(Refusal::NotThere)?;
    let file = text.as_deref().and_then(|text| postmaster_pid::parse(text).ok());
    let dir = file.and_then(|file| file.socket_dir);
    Ok(dir.map(|dir| Path::new(&dir).join(format!(".s.PGSQL.{}", to.port))))
}

/// Asks the server to cancel the running statement of a session that was opened with `to`. The
/// request needs no login, so it also reaches a server without a free connection slot.
pub(super) async fn cancel(to: &Connection, token: &CancelToken) -> Result<(), Problem> {
    let sent = match (socket_path(to).await?, SslMode::parse(sslmode(&to.options))?) {
        (Some(path), _) => token.cancel_query_raw(socket_stream(to, path).await?, NoTls).await,
        (None, SslMode::Disable) => {
            token.cancel_query_raw(open_tcp(to).await.context(&to.host)?, NoTls).await
        }
        (None, mode) => {
            let tls = tls_connector(to, mode).await?;
            token.cancel_query_raw(open_tcp(to).await.context(&to.host)?, tls).await
        }
    };
    sent.context(&to.host)
}

async fn socket_stream(to: &Connection, path: PathBuf) -> Result<UnixStream, Refusal> {
    let address = path.display().to_string();
    let account = to.socket.as_ref().and_then(|socket| socket.account.clone());
    let open = move || open_socket(&path, account.as_ref());
    let opened = blocking_serialized(&SOCKET_ACCESS, open).await;
    if matches!(&opened, Ok(Err(error)) if error.kind() == std::io::ErrorKind::WouldBlock) {
        return Err(Refusal::Failed(problem!("{address}: the server's listen queue is full")));
    }
    opened
        .and_then(|opened| opened.and_then(UnixStream::from_std).map_err(|e| e.to_string().into()))
        .context(&address)
        .map_err(Refusal::NotThere)
}

/// Connects as `account`. The kernel records the effective user of the connecting thread, so a
/// short-lived thread is used and no other work runs under that identity. This call blocks.
fn open_socket(path: &Path, account: Option<&Account>) -> std::io::Result<BlockingStream> {
    let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
    let connecting = || {
        if let Some(account) = account {
            account.assume_in_thread()?;
        }
        // Connect in non-blocking mode, because the listen backlog of a frozen server stays full
        // and a waiting thread would be leaked.
        let socket = socket_with(AddressFamily::UNIX, SocketType::STREAM, flags, None)?;
        connect_socket(&socket, &SocketAddrUnix::new(path)?)?;
        Ok(BlockingStream::from(socket))
    };
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().name("socket".into());
        let joined = thread.spawn_scoped(scope, connecting)?.join();
        joined.unwrap_or_else(|_| Err(std::io::Error::other("the connecting thread panicked")))
    })
}

/// Connects through TCP in the same order as libpq: `prefer` retries without TLS if the TLS login
/// is refused, and `allow` does the opposite.
async fn connect_by_tcp(to: &Connection, login: Login) -> Result<Open, Refusal> {
    let mode = SslMode::parse(sslmode(&to.options)).map_err(Refusal::Denied)?;
    let (first, second) = match mode {
        SslMode::Disable => (SslMode::Disable, None),
        SslMode::Allow => (SslMode::Disable, Some(SslMode::Require)),
        SslMode::Prefer => (SslMode::Prefer, Some(SslMode::Disable)),
        other => (other, None),
    };
    let refused = match attempt(to, &login, first).await {
        Err(refused) if refused.is_denied() => refused,
        other => return other,
    };
    let Some(second) = second else { return Err(refused) };
    // A wrong password fails both attempts, and the first error is clearer.
    attempt(to, &login, second).await.map_err(|_| refused)
}

async fn open_tcp(to: &Connection) -> std::io::Result<TcpStream> {
    let stream = TcpStream::connect((to.host.as_str(), to.port)).await?;
    if let Err(error) = stream.set_nodelay(true) {
        tracing::debug!(%error, "could not set TCP_NODELAY");
    }
    keepalive::enable(&stream);
    Ok(stream)
}

async fn attempt(to: &Connection, login: &Login, mode: SslMode) -> Result<Open, Refusal> {
    let address = format!("{}:{}", to.host, to.port);
    let stream = open_tcp(to).await.context(&address).map_err(Refusal::NotThere)?;
    let (mut config, permit) = login.clone();
    if mode == SslMode::Disable {
        config.ssl_mode(Wanted::Disable);
        return open((config, permit), stream, NoTls, &address).await;
    }
    config.ssl_mode(if mode == SslMode::Prefer { Wanted::Prefer } else { Wanted::Require });
    if negotiates_directly(&to.options) {
        config.ssl_negotiation(SslNegotiation::Direct);
    }
    open((config, permit), stream, tls_connector(to, mode).await?, &address).await
}

async fn tls_connector(
    to: &Connection,
    mode: SslMode,
) -> Result<<MakeRustlsConnect as MakeTlsConnect<TcpStream>>::TlsConnect, Refusal> {
    let (options, public) = (to.options.clone(), to.public_host.clone());
    let read = move || libpq::client(&options, mode, public.as_deref());
    let client = blocking_serialized(&TLS_FILE_ACCESS, read).await;
    let mut client = client.and_then(|client| client).map_err(Refusal::Denied)?;
    if negotiates_directly(&to.options) {
        client.alpn_protocols = vec![ALPN_PROTOCOL.to_vec()];
    }
    let mut maker = MakeRustlsConnect::new(client);
    let name = match ServerName::try_from(to.host.as_str()) {
        Ok(_) => to.host.as_str(),
        Err(_) => "localhost",
    };
    let made = MakeTlsConnect::<TcpStream>::make_tls_connect(&mut maker, name);
    made.context(format_args!("{}:{}", to.host, to.port)).map_err(Refusal::Denied)
}

/// Logs in on a separate task, which keeps the permit even if the caller gives up.
async fn open<S, T>(login: Login, stream: S, tls: T, address: &str) -> Result<Open, Refusal>
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    T: TlsConnect<S> + Send + 'static,
    T::Stream: Send + 'static,
    T::Future: Send,
{
    let opening = tokio::spawn(async move {
        let (config, _permit) = (login.0, login.1);
        config.connect_raw(stream, tls).await
    });
    let opened = opening.await.context(address).map_err(Refusal::NotThere)?;
    Ok(spawn_connection(opened.map_err(|error| refusal(address, &error))?))
}

fn spawn_connection<S, T>((client, connection): (Client, tokio_postgres::Connection<S, T>)) -> Open
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    T: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    // The client's next call reports that the connection has closed.
    (client, tokio::spawn(async move { drop(connection.await) }))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;
    use crate::postgres::testing::{fatal, listening};
    use surus_pure::postgres::conninfo::parse_conninfo;

    /// Simulates a non-TLS server that requests a cleartext password, and records what it receives.
    async fn ask_for_password(
        mut client: impl AsyncRead + AsyncWrite + Unpin,
        received: &mut String,
    ) {
        let mut packet = [0; 4096];
        while let Ok(length @ 1..) = client.read(&mut packet).await {
            received.push_str(&String::from_utf8_lossy(&packet[..length]));
            let reply = match packet[0] {
                0 if length == 8 => b"N".to_vec(),
                0 => b"R\0\0\0\x08\0\0\0\x03".to_vec(),
                b'p' => fatal("28P01"),
                _ => return,
            };
            client.write_all(&reply).await.ok();
        }
    }

    /// Returns what that server receives from a session with the given connection options.
    async fn received_with(keywords: &str, uses_socket: bool) -> String {
        let dir = tempfile::tempdir().expect("a directory");
        let (tcp, to) = listening().await;
        let unix = tokio::net::UnixListener::bind(dir.path().join(format!(".s.PGSQL.{}", to.port)));
        let unix = unix.expect("a socket");
        let host = if uses_socket { dir.path().display().to_string() } else { to.host.clone() };
        let options = parse_conninfo(keywords).expect("keywords");
        let to = Connection { host, options, ..to };
        let mut config = Config::new();
        config.user("boss").password("secret");
        let mut received = String::new();
        let serve = async {
            loop {
                tokio::select! {
                    Ok((client, _)) = tcp.accept() => ask_for_password(client, &mut received).await,
                    Ok((client, _)) = unix.accept() => ask_for_password(client, &mut received).await,
                    else => return,
                }
            }
        };
        tokio::select! {
            opened = connect(&to, config) => assert!(opened.is_err(), "{keywords}"),
            () = serve => panic!("the listeners failed"),
        }
        received
    }

    #[tokio::test]
    async fn unmet_security_setting_withholds_the_password() {
        for uses_socket in [false, true] {
            assert!(received_with("", uses_socket).await.contains("secret"));
            for keywords in [
                "channel_binding=require",
                "channel_binding=require sslmode=allow",
                "channel_binding=required",
                "gssencmode=require",
                "require_auth=scram-sha-256",
            ] {
                let received = received_with(keywords, uses_socket).await;
                assert!(!received.contains("secret"), "{keywords}, socket: {uses_socket}");
            }
        }
        assert!(!received_with("sslrootcert=system", false).await.contains("secret"));
    }

    #[tokio::test]
    async fn direct_negotiation_starts_with_tls_handshake() {
        let received = received_with("sslmode=require sslnegotiation=direct", false).await;
        assert!(received.starts_with('\x16') && received.contains("postgresql"), "{received:?}");
    }

    /// A frozen server's listen backlog is full, so a thread waiting for a free slot would leak.
    #[test]
    fn connect_to_frozen_server_socket_does_not_block() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("socket");
        let server =
            socket_with(AddressFamily::UNIX, SocketType::STREAM, SocketFlags::empty(), None)
                .expect("a socket");
        rustix::net::bind(&server, &SocketAddrUnix::new(&path).expect("short")).expect("bound");
        rustix::net::listen(&server, 1).expect("listens");
        let opened: Vec<_> = (0..8).map(|_| open_socket(&path, None)).collect();
        assert!(opened.first().is_some_and(Result::is_ok), "{opened:?}");
        assert!(opened.last().is_some_and(Result::is_err), "{opened:?}");
    }

    /// While the data directory's disk is hung, the monitor's connection attempts keep timing out.
    #[tokio::test]
    async fn hung_lock_file_read_blocks_only_one_thread() {
        let dir = tempfile::tempdir().expect("a directory");
        let pid_file = dir.path().join("postmaster.pid");
        let socket = Some(Socket { pid_file, account: None, is_fallback: false });
        let to = Connection { host: "127.0.0.1".into(), socket, ..Connection::default() };
        let held_lock = SOCKET_ACCESS.lock().await;
        let timeout = Duration::from_millis(50);
        assert!(tokio::time::timeout(timeout, socket_path(&to)).await.is_err());
        drop(held_lock);
        assert!(socket_path(&to).await.is_ok_and(|path| path.is_none()), "there is no server");
    }

    /// pg_hba.conf may admit a client only with TLS or only without it.
    #[tokio::test]
    async fn refused_login_is_retried_as_sslmode_allows() {
        let (refuses, starts) = ("28000", "57P03");
        for (mode, code, expected) in [
            ("allow", refuses, 2),
            ("prefer", refuses, 2),
            ("disable", refuses, 1),
            ("allow", starts, 1),
        ] {
            let (listener, to) = listening().await;
            let requests = std::cell::Cell::new(0);
            let refuse = async {
                while requests.get() < 9 {
                    let (mut client, _) = listener.accept().await.expect("a client");
                    requests.set(requests.get() + 1);
                    let mut request = client.read(&mut [0; 1024]).await;
                    if matches!(request, Ok(8)) {
                        // The client requests TLS first, and disconnects if it requires TLS.
                        client.write_all(b"N").await.expect("the client waits for the reply");
                        request = client.read(&mut [0; 1024]).await;
                    }
                    if request.is_ok_and(|bytes| bytes > 0) {
                        client
                            .write_all(&fatal(code))
                            .await
                            .expect("the client waits for the reply");
                    }
                }
            };
            let options = vec![("sslmode".into(), mode.into())];
            let to = Connection { options, ..to };
            let mut config = Config::new();
            config.user("boss");
            let refused = tokio::select! {
                opened = connect(&to, config) => opened.map(drop).expect_err("the login is refused"),
                () = refuse => panic!("the client keeps retrying"),
            };
            assert_eq!(refused.is_denied(), code == refuses, "{refused:?}");
            assert!(
                format!("{refused:?}").contains(code),
                "the first error is reported: {refused:?}"
            );
            assert_eq!(requests.get(), expected, "{mode} {code}");
        }
    }

    #[tokio::test]
    async fn server_without_tls_is_refused_only_if_tls_is_required() {
        for (mode, continues) in [("prefer", true), ("require", false)] {
            let (listener, to) = listening().await;
            let declines = async {
                let (mut client, _) = listener.accept().await.expect("a client");
                let requests = client.read(&mut [0; 1024]).await;
                assert!(requests.is_ok_and(|bytes| bytes > 0));
                client.write_all(b"N").await.expect("the client waits for the reply");
                client.read(&mut [0; 1024]).await.is_ok_and(|bytes| bytes > 0)
            };
            let options = vec![("sslmode".into(), mode.into())];
            let to = Connection { options, ..to };
            let mut config = Config::new();
            config.user("boss");
            let connecting = tokio::time::timeout(Duration::from_secs(60), connect(&to, config));
            let (opened, continued) = tokio::join!(connecting, declines);
            assert_eq!(continued, continues, "{mode}");
            let refused = opened
                .expect("the attempt finishes")
                .map(drop)
                .expect_err("the client is not admitted");
            assert_eq!(refused.is_denied(), !continues, "a server without TLS is up: {refused:?}");
        }
    }

    #[tokio::test]
    async fn tcp_session_uses_keepalives() {
        let (_listener, to) = listening().await;
        keepalive::assert_enabled(&open_tcp(&to).await.expect("connected"));
    }
}
