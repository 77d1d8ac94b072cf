//! Describes the relations of a catalog, and matches them with the name that an operator has typed.
use std::collections::BTreeMap;

/// PostgreSQL shortens longer identifiers to this many bytes.
const NAME_BYTES_MAX: usize = 63;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Relation {
    /// True for an ordinary or a partitioned table.
    pub is_table: bool,
    pub schema: String,
    pub name: String,
    /// Both names in the syntax of SQL.
    pub qualified: String,
    /// The file node of the relation, or those of its partitions.
    pub files: Vec<u32>,
}

/// The relations of one database that were asked for and exist, by their OID.
pub type Catalog = BTreeMap<u32, Relation>;

impl Relation {
    /// Returns true if this is a table, and `typed` is its name either in the syntax of SQL or
    /// verbatim. A name without a schema matches in every schema.
    pub fn is_named(&self, typed: &str) -> bool {
        let Relation { schema, name, .. } = self;
        let in_sql = match identifiers(typed).as_deref() {
            Some([table]) => table == name,
            Some([first, table]) => first == schema && table == name,
            _ => false,
        };
        self.is_table && (in_sql || typed == name || typed == format!("{schema}.{name}"))
    }
}

/// Splits a qualified name as PostgreSQL does. Returns `None` if a quote is misplaced.
fn identifiers(text: &str) -> Option<Vec<String>> {
    let (mut names, mut name, mut is_quoted) = (Vec::new(), String::new(), false);
    let mut chars = text.chars().peekable();
    while let Some(c) = chars.next() {
        match c {
            '"' if is_quoted && chars.next_if_eq(&'"').is_some() => name.push('"'),
            '"' => is_quoted = !is_quoted,
            _ if is_quoted => name.push(c),
            '.' => names.push(std::mem::take(&mut name)),
            _ => name.push(c.to_ascii_lowercase()),
        }
    }
    names.push(name);
    for name in &mut names {
        while name.len() > NAME_BYTES_MAX {
            name.pop();
        }
    }
    (!is_quoted).then_some(names)
}
