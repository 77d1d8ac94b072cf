//! Checks the links in Markdown files, and the manual pages that the source code refers to.
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use super::{assert_none, entries, files_under, read, root, rust_files};

fn markdown_files() -> Vec<String> {
    let mut files = files_under(&[".github", "docs", "src", "statecharts", "tests"], ".md");
    files.extend(entries(".").into_iter().filter(|path| path.ends_with(".md")));
    // This fragment is included in the generated CLI reference, whose links are checked.
    files.retain(|path| path != "src/cli/reference.md");
    files
}

/// Returns the lines of a page that are outside fenced code blocks.
fn prose(page: &str) -> Vec<&str> {
    let mut in_code = false;
    let is_prose = |line: &&str| {
        in_code ^= line.trim_start().starts_with("```");
        !in_code
    };
    page.lines().filter(is_prose).collect()
}

/// Returns the targets of a page's inline links, except for URLs.
fn relative_links(page: &str) -> Vec<&str> {
    let text = prose(page).into_iter().flat_map(|line| line.split('`').step_by(2));
    let targets = text.flat_map(|text| text.split("](").skip(1));
    let targets = targets.filter_map(|rest| Some(rest.split_once(')')?.0));
    targets.filter(|target| !target.contains(':')).collect()
}

/// Returns the anchors that GitHub generates for a page's headings.
fn anchors(page: &str) -> BTreeSet<String> {
    let mut counts = BTreeMap::<String, usize>::new();
    let headings = prose(page).into_iter().filter(|line| line.starts_with('#'));
    let anchor = |heading: &str| {
        let mut name = heading.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
        name.retain(|c| c.is_alphanumeric() || "-_".contains(c));
        let earlier = *counts.entry(name.clone()).and_modify(|count| *count += 1).or_default();
        if earlier == 0 { name } else { format!("{name}-{earlier}") }
    };
    headings.map(anchor).collect()
}

/// Returns true if `link`, written in the file `page`, leads to an existing file and heading.
fn resolves(page: &Path, link: &str) -> bool {
    let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
    let target = if file.is_empty() { page.to_owned() } else { page.with_file_name(file) };
    let has_anchor = |text: String| anchors(&text).contains(anchor);
    target.exists() && (anchor.is_empty() || fs::read_to_string(target).is_ok_and(has_anchor))
}

/// Returns the paths of manual pages in `text`, each with its anchor if it has one.
fn manual_pages(text: &str) -> Vec<&str> {
    let words = text.split(|c: char| !c.is_ascii_alphanumeric() && !"/.-_#".contains(c));
    let paths = words.map(|word| word.trim_start_matches(['.', '/']).trim_end_matches('.'));
    let is_page = |path: &str| path.ends_with(".md") || path.contains(".md#");
    paths.filter(|path| path.starts_with("docs/") && is_page(path)).collect()
}

#[test]
fn markdown_links_resolve() {
    assert_none(markdown_files().iter().flat_map(|path| {
        let page = read(path);
        let mut links = relative_links(&page);
        links.retain(|link| !resolves(&root().join(path), link));
        links.iter().map(|link| format!("{path}: broken link to {link}")).collect::<Vec<_>>()
    }));
}

#[test]
fn pages_named_in_source_code_exist() {
    let readme = root().join("README.md");
    assert_none(rust_files().iter().flat_map(|path| {
        let source = read(path);
        let mut pages = manual_pages(&source);
        pages.retain(|page| !resolves(&readme, page));
        pages.iter().map(|page| format!("{path}: {page} does not exist")).collect::<Vec<_>>()
    }));
}

#[test]
fn links_and_anchors_are_found_outside_code() {
    let page =
        "# A `b_c`, d\n[`x`](e.md#f) `[y](g)` [z](https://h)\n```\n# i\n[j](k)\n```\n## L\n## L";
    assert_eq!(relative_links(page), ["e.md#f"]);
    assert_eq!(Vec::from_iter(anchors(page)), ["a-b_c-d", "l", "l-1"]);
    let source =
        "include_str!(\"../../docs/dev/testing.md\") // See docs/reference/rest.md#status.";
    assert_eq!(manual_pages(source), ["docs/dev/testing.md", "docs/reference/rest.md#status"]);
}

#[test]
fn missing_file_and_missing_heading_are_detected() {
    let page = root().join("docs/reference/hooks.md");
    assert!(resolves(&page, "#callbacks") && resolves(&page, "rest.md#status"));
    assert!(!resolves(&page, "#absent") && !resolves(&page, "rest.md#absent"));
    assert!(!resolves(&page, "absent.md"));
}
