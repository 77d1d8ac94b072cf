//! Sets the limits of the YAML parser, and words its errors for operators.
use std::sync::Arc;

use serde_saphyr::budget::BudgetBreach;
use serde_saphyr::granit_parser::ErrorKind;
use serde_saphyr::{Budget, Error, ExternalMessageSource};

use super::characters::cause_of_syntax_error;
use super::diagnostics::{Fault, Place};

const DEPTH_MAX: usize = 64;
/// Maximum number of keys and values, with every alias expanded.
const NODES_MAX: usize = 250_000;
/// Maximum total size of the keys and values in MiB, with every alias expanded.
const TEXT_MIB_MAX: usize = 64;

/// Returns the parser's limits. Aliases are limited only by the size of their expansion, because
/// YAML generators write an alias for every repeated object.
pub(super) fn budget() -> Option<Budget> {
    serde_saphyr::budget! {
        max_depth: DEPTH_MAX,
        max_nodes: NODES_MAX,
        max_total_scalar_bytes: TEXT_MIB_MAX << 20,
        max_aliases: NODES_MAX,
        max_anchors: NODES_MAX,
        max_merge_keys: NODES_MAX,
        enforce_alias_anchor_ratio: false,
    }
}

/// Returns the error that occurred within an alias, or else `error` itself.
fn cause(error: &Error) -> &Error {
    match error {
        Error::AliasError { error, .. } => cause(error),
        other => other,
    }
}

fn syntax_error(error: &Error) -> Option<&ErrorKind> {
    let Error::ExternalMessage { source, .. } = error else { return None };
    let ExternalMessageSource::Parser(error) = &**source else { return None };
    Some(error.kind())
}

/// Returns the byte offset of the `#` if `error` is about a comment that directly follows a closing
/// quote or bracket. Patroni's parser accepts such a comment.
pub(super) fn unseparated_comment(error: &Error, text: &str) -> Option<usize> {
    syntax_error(error).filter(|kind| matches!(kind, ErrorKind::CommentNotSeparated))?;
    let at = error.location()?;
    let [line, column] = [at.line(), at.column()].map(|n| usize::try_from(n).ok()?.checked_sub(1));
    let start: usize = text.split_inclusive('\n').take(line?).map(str::len).sum();
    let (offset, character) = text[start..].char_indices().nth(column?)?;
    (character == '#').then_some(start + offset)
}

fn exceeded_limit(error: &Error) -> Option<String> {
    let too_deep = || format!("is nested too deeply: the limit is {DEPTH_MAX} levels");
    match cause(error) {
        Error::Budget { breach: BudgetBreach::Depth { .. }, .. }
        | Error::AliasReplayStackDepthExceeded { .. } => Some(too_deep()),
        Error::Budget { .. } | Error::AliasReplayLimitExceeded { .. } => Some(format!(
            "is too large: with all aliases expanded, the limit is {NODES_MAX} keys and values \
             and {TEXT_MIB_MAX} MiB of text"
        )),
        other => {
            matches!(syntax_error(other), Some(ErrorKind::RecursionLimitExceeded)).then(too_deep)
        }
    }
}

/// Converts an error of the parser for `text`.
pub(super) fn fault(source: &Arc<str>, text: &str, error: &Error) -> Fault {
    let line = error.location().and_then(|at| usize::try_from(at.line()).ok()).filter(|n| *n > 0);
    let at = |line, message: String| Fault::new(&Place::new(source, line), "", message);
    if let Some(limit) = exceeded_limit(error) {
        return at(line, format!("the YAML text {limit}; check that this is the intended file"));
    }
    let rendered = error.to_string();
    let first = rendered.lines().next().unwrap_or_default();
    // The rest of the parser's message is addressed to programmers.
    let detail = first.split("; use ").next().unwrap_or_default();
    match cause_of_syntax_error(text, line.unwrap_or(0)) {
        Some(found) => at(
            Some(found.line()),
            format!("this line {} (invalid YAML: {detail})", found.message()),
        ),
        None => at(line, format!("invalid YAML: {detail}; check this line and the one before it")),
    }
}
