//! Checks that a pg_hba.conf rule has all options that its method requires, and no conflicts.
//!
//! Source: the PostgreSQL manual, "LDAP Authentication", "RADIUS Authentication" and "OAuth
//! Authorization/Authentication", and the errors that PostgreSQL 15 reports for such lines (an
//! integration test compares them with a real server).

/// Returns true if PostgreSQL accepts this combination. Every option must belong to `method`.
pub fn are_compatible(method: &str, options: &[(&str, &str)]) -> bool {
    match method {
        "ldap" => is_valid_ldap(options).unwrap_or(false),
        "radius" => is_valid_radius(options).unwrap_or(false),
        "oauth" => ["issuer", "scope"].into_iter().all(|name| value(options, name).is_some()),
        _ => true,
    }
}

fn value<'a>(options: &[(&str, &'a str)], name: &str) -> Option<&'a str> {
    options.iter().find(|(option, _)| *option == name).map(|(_, value)| *value)
}

/// Checks that the options select either simple bind (a prefix or suffix) or search+bind, whose
/// parameters may come from a URL. If the server is omitted, PostgreSQL looks it up in DNS.
fn is_valid_ldap(options: &[(&str, &str)]) -> Option<bool> {
    let has = |names: &[&str]| names.iter().any(|name| value(options, name).is_some());
    let [base, attribute, filter] =
        value(options, "ldapurl").map_or(Some([false; 3]), ldap_url_parts)?;
    let base = base || has(&["ldapbasedn"]);
    let attribute = attribute || has(&["ldapsearchattribute"]);
    let filter = filter || has(&["ldapsearchfilter"]);
    let searches = base || attribute || filter || has(&["ldapbinddn", "ldapbindpasswd"]);
    let has_port = value(options, "ldapport").is_none_or(is_port);
    let is_complete = match has(&["ldapprefix", "ldapsuffix"]) {
        true => !searches,
        false => base && !(attribute && filter),
    };
    Some(has_port && is_complete)
}

/// Returns whether an LDAP URL contains a base DN, a search attribute and a filter, or `None` if
/// PostgreSQL cannot parse it.
fn ldap_url_parts(url: &str) -> Option<[bool; 3]> {
    let (scheme, rest) = url.split_once("://")?;
    let scheme = scheme.to_lowercase();
    let path = rest.split_once('/').map(|(_, path)| path);
    let part = |at: usize| path.and_then(|path| path.split('?').nth(at));
    let has = |at: usize| part(at).is_some_and(|part| !part.is_empty());
    let is_known = scheme.ends_with("ldap") || scheme.ends_with("ldaps");
    is_known.then(|| [path.is_some(), has(1), has(3)])
}

/// Checks that each list has either one value per server or a single value for all servers.
fn is_valid_radius(options: &[(&str, &str)]) -> Option<bool> {
    let list = |name: &str| entries(value(options, name).unwrap_or_default());
    let servers = list("radiusservers")?.len();
    let fits = |count: usize| count == 1 || count == servers;
    let (secrets, ports) = (list("radiussecrets")?, list("radiusports")?);
    let others = [ports.len(), list("radiusidentifiers")?.len()];
    let is_complete = servers > 0 && !secrets.is_empty() && fits(secrets.len());
    let are_ports = ports.into_iter().all(|port| is_port(port.trim_matches('"')));
    Some(is_complete && are_ports && others.into_iter().all(|count| count == 0 || fits(count)))
}

/// Splits a list whose entries may be double-quoted. Returns `None` if PostgreSQL cannot parse it.
fn entries(list: &str) -> Option<Vec<&str>> {
    if list.trim().is_empty() {
        return Some(Vec::new());
    }
    let mut is_quoted = false;
    let parts = list.split(|c: char| {
        is_quoted ^= c == '"';
        c == ',' && !is_quoted
    });
    let is_entry = |part: &&str| {
        part.starts_with('"') || !part.is_empty() && !part.contains(char::is_whitespace)
    };
    parts.map(|part| Some(part.trim()).filter(is_entry)).collect()
}

/// Returns true if PostgreSQL accepts `text` as a port. It parses the leading digits and rejects 0.
fn is_port(text: &str) -> bool {
    let digits = text.trim_start().trim_start_matches(['+', '-']).trim_start_matches('0');
    digits.starts_with(|c: char| c.is_ascii_digit())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fit(method: &str, text: &str) -> bool {
        let options: Vec<_> = text.split(' ').filter_map(|option| option.split_once('=')).collect();
        are_compatible(method, &options)
    }

    /// With an invalid rule, a server keeps its last valid rules until the next start, which then
    /// fails on every node.
    #[test]
    fn ldap_requires_simple_bind_or_search() {
        for (options, is_good) in [
            ("ldapserver=l ldapprefix=cn= ldapsuffix=x", true),
            ("ldapserver=l ldapbasedn=b ldapsearchattribute=uid ldapbinddn=d", true),
            ("ldapserver=l ldapport=389x ldapbasedn=", true),
            ("ldapserver=l", false),
            ("ldapserver=l ldapsearchattribute=uid", false),
            ("ldapprefix=p ldapbasedn=b", false),
            ("ldapsuffix=s ldapbindpasswd=w", false),
            ("ldapbasedn=b ldapsearchattribute=uid ldapsearchfilter=f", false),
            ("ldapbasedn=b ldapport=0", false),
            ("ldapbasedn=b ldapport=x", false),
            ("ldapurl=ldap://l/b?uid?sub", true),
            ("ldapurl=LDAPS://l/", true),
            ("ldapurl=ldap://l ldapprefix=p", true),
            ("ldapurl=ldap://l", false),
            ("ldapurl=ldap://l/b ldapprefix=p", false),
            ("ldapurl=ldap://l/b?uid?sub?(a=b)", false),
            ("ldapurl=http://l/b", false),
        ] {
            assert_eq!(fit("ldap", options), is_good, "{options}");
        }
    }

    #[test]
    fn radius_lists_have_one_value_or_one_per_server() {
        for (options, is_good) in [
            ("radiusservers=a,b radiussecrets=s", true),
            ("radiusservers=a,b radiussecrets=s,t radiusports=1,2 radiusidentifiers=i", true),
            ("radiusservers=a radiussecrets=\"s,t\"", true),
            ("radiusservers=a radiussecrets=", false),
            ("radiusservers= radiussecrets=s", false),
            ("radiusservers=a, radiussecrets=s", false),
            ("radiusservers=a radiussecrets=s,t", false),
            ("radiusservers=a,b radiussecrets=s radiusports=1,2,3", false),
            ("radiusservers=a radiussecrets=s radiusports=x", false),
            ("radiusservers=a radiussecrets=s radiusidentifiers=i,j", false),
        ] {
            assert_eq!(fit("radius", options), is_good, "{options}");
        }
        assert!(fit("pam", "pamservice=p"));
        assert!(fit("oauth", "issuer=i scope=s") && !fit("oauth", "issuer=i"));
    }
}
