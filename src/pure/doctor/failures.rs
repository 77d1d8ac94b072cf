//! Findings that give the cause of a member's failure. Only that member's node knows the cause.
use super::{Finding, Severity, warning};
use crate::config::Config;
use crate::quoting::ctl;

/// Returns the finding for a recent crash of the postmaster or of one of its children.
pub fn crashed(message: &str) -> Finding {
    let remedy = "see PostgreSQL's log for details, or `dmesg` if a process was killed; this \
                  finding ends when PostgreSQL has run for a minute";
    warning("crashed", message, remedy)
}

/// Returns the finding for a primary whose `full_page_writes` is off while pg_rewind is in use.
pub fn rewind_refused() -> Finding {
    let text = "a former primary cannot be rewound, because pg_rewind refuses a source with \
                full_page_writes off";
    let remedy = format!(
        "run `{}`, or turn postgresql.use_pg_rewind off",
        ctl("edit-config").option("-p", "full_page_writes=on")
    );
    warning("rewind_refused", text, remedy)
}

/// Returns the finding for the `databases` in which PostgreSQL has counted checksum failures.
pub fn damaged_pages(config: &Config, databases: &str) -> Finding {
    let text = format!(
        "PostgreSQL has found damaged pages (checksum failures) in {databases}; a base backup of \
         this member fails if it reads them"
    );
    let remedy = format!(
        "check the storage; PostgreSQL's log names the files. If another member is intact, make it \
         the primary with a switchover, and run `{}`. After a repair in place, run SELECT \
         pg_stat_reset() in each of these databases",
        ctl("reinit").operand(&config.scope).operand(&config.name)
    );
    warning("damaged_pages", text, remedy)
}

/// Returns the finding for the `error` with which PostgreSQL has refused to create slots.
pub fn slots_not_created(error: &str) -> Finding {
    let remedy = "fix this error, or remove the slot from `slots`. If all slots are in use, raise \
                  max_replication_slots with `surus ctl edit-config`, and restart PostgreSQL; it \
                  must cover `slots` and the other members, and leave one slot free";
    warning("slot_not_created", format!("replication slots are missing: {error}"), remedy)
}

/// Returns the finding for a configuration file that differs from what Surus has written.
pub fn edited_file(path: &std::path::Path) -> Finding {
    let text = format!(
        "{} was changed outside Surus, and is overwritten at the next reload or start",
        path.display()
    );
    let remedy = "run `surus ctl reload` to restore the file. To keep the change, make it with \
                  `surus ctl edit-config`. If another program such as Patroni wrote the file, \
                  disable that program";
    warning("edited_file", text, remedy)
}

/// Returns a note if `lc_messages` selects a language other than English.
pub fn translated_log(locale: &str) -> Option<Finding> {
    let language = locale.split(['_', '.']).next()?;
    let text = format!(
        "lc_messages is {locale}: dumps omit PostgreSQL's translated messages, and a crash is \
         reported without its process and signal"
    );
    let remedy = "for an English log, run `surus ctl edit-config -p lc_messages=C`";
    let is_english = ["", "C", "POSIX", "en"].contains(&language);
    (!is_english).then(|| Finding::new(Severity::Info, "translated_log", text, remedy))
}
