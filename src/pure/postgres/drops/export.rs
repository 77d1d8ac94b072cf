//! Builds the shell commands that export a restored table with the objects that were lost with it.
use super::classify::Fate;
use crate::quoting::{CommandLine, identifier, shell_word};

/// An object that the export includes or must mention.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Object {
    /// A table, partition or view, by its schema and name.
    Relation(String, String),
    /// A sequence that still has its present value, which the export must not reset.
    KeptSequence(String, String),
    /// A function, by its OID.
    Function(u32),
    /// A part of another table, such as a foreign key, by the statement that adds it.
    Statement(String),
}

/// The address of the restored server.
#[derive(Clone, Copy, Debug)]
pub struct Source<'a> {
    pub host: &'a str,
    pub port: u16,
    pub user: &'a str,
    pub database: &'a str,
}

impl Source<'_> {
    fn command(&self, program: &'static str) -> CommandLine {
        // libpq reads such a name as a connection string.
        let database = match self.database.contains('=') || self.database.contains("://") {
            true => {
                format!("dbname='{}'", self.database.replace('\\', r"\\").replace('\'', r"\'"))
            }
            false => self.database.into(),
        };
        let command = CommandLine::new(program).option("-h", self.host).option("-p", self.port);
        command.option("-U", self.user).option("-d", database)
    }
}

/// Returns a file name in the current directory that resembles the name of `table`.
pub fn file_name(table: &str) -> String {
    format!("{}.sql", table.replace(|c: char| !c.is_alphanumeric(), "_"))
}

/// Returns the commands that write `objects` to `file`. A truncated table still has its definition.
pub fn commands(source: Source, fate: Fate, objects: &[Object], file: &str) -> Vec<String> {
    // Within double quotes, no character of a pattern is special.
    let pattern = |schema: &str, name: &str| format!("{}.{}", identifier(schema), identifier(name));
    let data_only = if fate == Fate::Truncated { "--data-only" } else { "" };
    let mut dump = source.command("pg_dump").flags(data_only);
    let (mut functions, mut statements) = (Vec::new(), Vec::new());
    for object in objects {
        match object {
            Object::Relation(schema, name) => dump = dump.option("-t", pattern(schema, name)),
            Object::KeptSequence(schema, name) => {
                dump = dump.option("--exclude-table-data", pattern(schema, name));
            }
            Object::Function(oid) => {
                let psql = source.command("psql").flags("-XAtq -c 'SET search_path = pg_catalog'");
                functions
                    .push(psql.option("-c", format!("SELECT pg_get_functiondef({oid}) || $$;$$")));
            }
            Object::Statement(text) => {
                statements.push(print(text));
            }
        }
    }
    // pg_dump does not order partitions by their foreign keys, and triggers must not fire again.
    let first = (fate == Fate::Truncated).then(|| print("SET session_replication_role = replica;"));
    let all = first.into_iter().chain([dump]).chain(functions).chain(statements);
    let operators = std::iter::once(">").chain(std::iter::repeat(">>"));
    all.zip(operators)
        .map(|(it, operator)| format!("{it} {operator} {}", shell_word(file)))
        .collect()
}

fn print(line: &str) -> CommandLine {
    CommandLine::new("printf").operand(r"%s\n").operand(line)
}
