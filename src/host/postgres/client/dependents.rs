//! Finds the objects that were lost with a table, on a server from before the loss.
use super::session::Session;
use super::{bytes, relations};
use surus_pure::postgres::drops::export::Object;
use surus_pure::problem::Problem;

/// Everything that `DROP TABLE … CASCADE` removes. An object takes its owner along, as the rule of a
/// view does.
const DROPPED: &str = "lost (classid, objid, objsubid) AS (\
    SELECT 'pg_class'::regclass::oid, $table::oid, 0 UNION SELECT next.* FROM lost l, LATERAL (\
        SELECT classid, objid, objsubid FROM pg_depend d \
        WHERE (refclassid, refobjid) = (l.classid, l.objid) AND l.objsubid IN (0, refobjsubid) \
        UNION ALL SELECT refclassid, refobjid, refobjsubid FROM pg_depend d \
        WHERE (d.classid, d.objid, d.objsubid) = (l.classid, l.objid, l.objsubid) AND deptype = 'i'\
    ) next)";
/// The partitions and children of the table, and the tables that reference any of them, as far as
/// they were truncated.
const TRUNCATED: &str = "tables (oid) AS (SELECT $table::oid UNION SELECT next.* FROM tables t, LATERAL (\
        SELECT inhrelid FROM pg_inherits WHERE inhparent = t.oid \
        UNION ALL SELECT conrelid FROM pg_constraint WHERE confrelid = t.oid) next), \
    emptied AS (SELECT oid FROM tables JOIN pg_class USING (oid) \
        WHERE relfilenode = ANY ($files) OR relkind = 'p' AND oid = ANY ($locked)), \
    lost (classid, objid, objsubid) AS (SELECT 'pg_class'::regclass::oid, oid, 0 FROM emptied \
        UNION SELECT classid, objid, 0 FROM pg_depend JOIN emptied e ON refobjid = e.oid \
        JOIN pg_class s ON s.oid = objid AND relkind = 'S' AND relfilenode <> ALL ($files) \
        WHERE classid = 'pg_class'::regclass AND refclassid = classid)";
/// Whether the object `l` is a part of another lost object, with which pg_dump exports it.
const IS_PART: &str = "EXISTS (SELECT FROM pg_depend d JOIN lost owner \
    ON (owner.classid, owner.objid) = (refclassid, refobjid) AND owner.objsubid IN (0, refobjsubid) \
    WHERE (d.classid, d.objid, d.objsubid) = (l.classid, l.objid, l.objsubid) AND deptype <> 'n')";
/// The statement that adds the object `l`, if it is a constraint or a default of a table.
const STATEMENT: &str = "CASE l.classid WHEN 'pg_constraint'::regclass THEN (\
        SELECT format('ALTER TABLE %s ADD CONSTRAINT %I %s;', conrelid::regclass, conname, \
        pg_get_constraintdef(oid)) FROM pg_constraint WHERE oid = l.objid AND conrelid <> 0) \
    WHEN 'pg_attrdef'::regclass THEN (\
        SELECT format('ALTER TABLE ONLY %s ALTER %I SET DEFAULT %s;', adrelid::regclass, attname, \
        pg_get_expr(adbin, adrelid)) FROM pg_attrdef a \
        JOIN pg_attribute ON (attrelid, attnum) = (adrelid, adnum) WHERE a.oid = l.objid) END";
const IS_FUNCTION: &str = "l.classid = 'pg_proc'::regclass \
    AND EXISTS (SELECT FROM pg_proc WHERE oid = l.objid AND prokind <> 'a')";

/// How a table was lost.
pub(crate) enum Loss<'a> {
    Drop,
    /// The commit locked these relations, and removed these file nodes.
    Truncation {
        locked: &'a [u32],
        files: &'a [u32],
    },
}

#[derive(Default)]
pub(crate) struct Dependents {
    /// The contents of the export, including the table itself.
    pub objects: Vec<Object>,
    /// The OIDs of the relations among them.
    pub relations: Vec<u32>,
    /// The descriptions of the exported objects that are not a part of the table.
    pub exported: Vec<String>,
    pub not_exported: Vec<String>,
}

/// Returns what was lost with the table that has this OID.
pub(crate) async fn of(
    session: &Session,
    table: u32,
    loss: Loss<'_>,
) -> Result<Dependents, Problem> {
    let lost = match loss {
        Loss::Drop => DROPPED.into(),
        Loss::Truncation { locked, files } => TRUNCATED
            .replace("$locked", &relations::array(locked.iter().copied()))
            .replace("$files", &relations::array(files.iter().copied())),
    };
    let description = "pg_describe_object(l.classid, l.objid, l.objsubid)";
    let texts = ["nspname::text", "relname::text", description, STATEMENT].map(relations::readable);
    let query = format!(
        "WITH RECURSIVE {} SELECT l.objid, relkind, {IS_PART}, {IS_FUNCTION}, {} FROM lost l \
         LEFT JOIN pg_class c ON (l.classid, l.objid, l.objsubid) = (c.tableoid, c.oid, 0) \
         LEFT JOIN pg_namespace n ON n.oid = relnamespace ORDER BY l.objid",
        lost.replace("$table", &table.to_string()),
        texts.join(", ")
    );
    let mut found = Dependents::default();
    for row in session.rows(&query).await? {
        let oid = row.get(0).and_then(|it| it.parse().ok()).ok_or("PostgreSQL returned no OID")?;
        let [schema, name, description, statement] =
            [4, 5, 6, 7].map(|at| row.get(at).map(bytes::text));
        let is_part = oid == table && row.get(1).is_some() || row.get(2) == Some("t");
        let object = match (row.get(1), schema.zip(name)) {
            (Some("r" | "p" | "v" | "m" | "f"), Some((schema, name))) => {
                found.relations.push(oid);
                Some(Object::Relation(schema, name))
            }
            (Some("S"), Some((schema, name))) if !matches!(loss, Loss::Drop) => {
                Some(Object::KeptSequence(schema, name))
            }
            _ if is_part => None,
            _ if row.get(3) == Some("t") => Some(Object::Function(oid)),
            _ => statement.map(Object::Statement),
        };
        let list = if object.is_some() { &mut found.exported } else { &mut found.not_exported };
        list.extend(description.filter(|_| !is_part));
        found.objects.extend(object);
    }
    Ok(found)
}
