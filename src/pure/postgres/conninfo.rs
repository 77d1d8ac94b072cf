//! Formats and parses libpq connection strings and password files. Passwords go into the password
//! file and never into a connection string.
use super::connection_security::sslmode;
use super::version::Version;
use crate::config::{HostPort, PgUser};
use crate::keepalive;
use crate::problem::Problem;

/// Formats `key=value` pairs as a connection string. White space, quotes and backslashes in values
/// are escaped, and pairs with an empty value are omitted.
pub fn conninfo<'a>(pairs: impl IntoIterator<Item = (&'a str, &'a str)>) -> String {
    let shown = pairs.into_iter().filter(|(_, value)| !value.is_empty());
    shown.map(|(key, value)| format!("{key}={}", escaped(value))).collect::<Vec<_>>().join(" ")
}

fn escaped(value: &str) -> String {
    let mut out = String::new();
    for c in value.chars() {
        if c == '\'' || c == '\\' || is_space(c) {
            out.push('\\');
        }
        out.push(c);
    }
    out
}

/// Returns true for characters that libpq treats as white space in the C locale.
fn is_space(c: char) -> bool {
    c.is_ascii_whitespace() || c == '\x0b'
}

/// Parses `key=value` pairs as libpq does, including quotes and backslashes.
pub fn parse_conninfo(text: &str) -> Result<Vec<(String, String)>, Problem> {
    let mut pairs = Vec::new();
    let mut rest = text.trim_start_matches(is_space);
    while !rest.is_empty() {
        let (key, after) = rest
            .split_once('=')
            .ok_or_else(|| "missing `=` after a keyword in the connection string".to_string())?;
        let key = key.trim_matches(is_space);
        if key.is_empty() || key.contains(is_space) {
            return Err("missing `=` after a keyword in the connection string".into());
        }
        let (value, remaining) = value(after.trim_start_matches(is_space))?;
        pairs.push((key.to_string(), value));
        rest = remaining.trim_start_matches(is_space);
    }
    Ok(pairs)
}

/// Parses one value and returns it with the remaining text.
fn value(text: &str) -> Result<(String, &str), Problem> {
    let quoted = text.starts_with('\'');
    let body = if quoted { &text[1..] } else { text };
    let (mut out, mut escaped) = (String::new(), false);
    for (index, c) in body.char_indices() {
        match c {
            _ if escaped => {
                out.push(c);
                escaped = false;
            }
            '\\' => escaped = true,
            '\'' if quoted => return Ok((out, &body[index + 1..])),
            c if !quoted && is_space(c) => {
                return Ok((out, &body[index..]));
            }
            c => out.push(c),
        }
    }
    if quoted {
        Err("unterminated quoted string in the connection string".into())
    } else {
        Ok((out, ""))
    }
}

/// Returns the user's connection options that the libpq of `version` supports.
fn options(user: &PgUser, version: Version) -> impl Iterator<Item = (&str, &str)> {
    let all = user.options.iter().map(|(k, v)| (k.as_str(), v.as_str()));
    all.filter(move |(k, _)| version.knows_keyword(k))
}

/// Returns the connection string `dbname user host port …` for `user`. It omits the password and
/// `sslpassword`, so it is safe on a command line. The host may be a comma-separated list or a
/// socket directory. The string enables TCP keepalives and sets a connection timeout.
pub fn user_conninfo(
    user: &PgUser,
    address: &HostPort,
    dbname: Option<&str>,
    version: Version,
) -> String {
    let port = address.port.to_string();
    let limits = keepalive::libpq_keywords();
    let first = [
        ("dbname", dbname.unwrap_or("")),
        ("user", user.username.as_str()),
        ("host", address.host.as_str()),
        ("port", port.as_str()),
    ];
    let open = options(user, version).filter(|(keyword, _)| *keyword != "sslpassword");
    let limits = limits.iter().map(|(keyword, value)| (*keyword, value.as_str()));
    conninfo(first.into_iter().chain(limits).chain(open))
}

/// The settings of a standby's connection to `upstream`.
#[derive(Clone, Debug)]
pub struct PrimaryConninfo<'a> {
    /// The server to stream from, or a comma-separated list of hosts.
    pub upstream: &'a HostPort,
    /// The replication role.
    pub user: &'a PgUser,
    /// Database name for the connection string. Streaming replication itself does not need it.
    pub database: &'a str,
    /// The password file, or `None` if the user has no password.
    pub passfile: Option<&'a str>,
    /// The member name, which identifies this standby on the primary.
    pub application_name: &'a str,
    /// Version of the standby, whose libpq parses the string.
    pub version: Version,
}

impl PrimaryConninfo<'_> {
    /// Returns the value of primary_conninfo. The order of the keys is always the same.
    pub fn text(&self) -> String {
        let port = self.upstream.port.to_string();
        let limits = keepalive::libpq_keywords();
        let own: Vec<(&str, &str)> = options(self.user, self.version).collect();
        let given = |key: &str| own.iter().find(|(k, _)| *k == key).map(|(_, v)| *v);
        let default = |key: &str| if self.version.knows_keyword(key) { "prefer" } else { "" };
        let preferred = |key| given(key).unwrap_or_else(|| default(key));
        let placed = ["sslmode", "gssencmode", "channel_binding", "sslnegotiation"];
        let mut pairs = vec![
            ("dbname", self.database),
            ("user", &self.user.username),
            ("passfile", self.passfile.unwrap_or("")),
            ("host", &self.upstream.host),
            ("port", &port),
            ("sslmode", sslmode(&self.user.options)),
        ];
        pairs.extend(own.iter().filter(|(key, _)| !placed.contains(key)));
        // With several hosts, connect to their primary. A single host is accepted in any role.
        let several = self.upstream.host.contains(',');
        pairs.push(("target_session_attrs", if several { "read-write" } else { "" }));
        pairs.extend([
            ("application_name", self.application_name),
            ("gssencmode", preferred("gssencmode")),
            ("channel_binding", preferred("channel_binding")),
            ("sslnegotiation", given("sslnegotiation").unwrap_or("")),
        ]);
        pairs.extend(limits.iter().map(|(keyword, value)| (*keyword, value.as_str())));
        conninfo(pairs)
    }
}

/// The keywords of primary_conninfo in the order in which Patroni 4.1 writes them.
const PATRONI_ORDER: &str = "dbname user passfile host port sslmode sslcompression sslcert sslkey \
    sslpassword sslrootcert sslcrl sslcrldir application_name krbsrvname gssencmode \
    channel_binding target_session_attrs sslnegotiation";

/// Converts a result of [`PrimaryConninfo::text`] to the text that Patroni writes for the same
/// upstream, which has no timeouts. Returns `None` for any other connection string.
pub fn as_written_by_patroni(text: &str, version: Version) -> Option<String> {
    let limits = keepalive::libpq_keywords();
    let limits = conninfo(limits.iter().map(|(keyword, value)| (*keyword, value.as_str())));
    let mut pairs = parse_conninfo(text.strip_suffix(&limits)?).ok()?;
    let negotiation = "sslnegotiation";
    if version.knows_keyword(negotiation) && pairs.iter().all(|(key, _)| key != negotiation) {
        pairs.push((negotiation.into(), "postgres".into()));
    }
    pairs.sort_by_key(|(key, _)| PATRONI_ORDER.split(' ').position(|known| known == key));
    Some(conninfo(pairs.iter().map(|(key, value)| (key.as_str(), value.as_str()))))
}

/// Returns the password file lines for `user` at `address`, one per host. A socket directory gets
/// an additional line for `localhost`. The result is empty if the user has no password.
pub fn pgpass(user: &PgUser, address: &HostPort) -> String {
    let Some(password) = &user.password else { return String::new() };
    let mut text = String::new();
    for host in address.host.split(',').map(str::trim) {
        let local = host.starts_with('/').then_some("localhost");
        for host in [Some(host), local].into_iter().flatten() {
            let fields = [host, &address.port.to_string(), "*", &user.username, &password.0];
            let line: Vec<_> = fields.iter().enumerate().map(|(i, f)| field(i, f)).collect();
            text.push_str(&line.join(":"));
            text.push('\n');
        }
    }
    text
}

/// Escapes a password file field. The third (the database) is the wildcard and stays unescaped.
fn field(index: usize, text: &str) -> String {
    if index == 2 { text.to_string() } else { text.replace('\\', "\\\\").replace(':', "\\:") }
}

#[cfg(test)]
mod tests;
