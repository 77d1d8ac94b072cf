//! Assembles the web view into one HTML document that loads no other file.
//!
//! The content security policy permits only the document's own script and style sheet, by their
//! hashes. It also requires Trusted Types, so the script cannot turn any text into markup.
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;
use sha2::{Digest, Sha256};

use surus_pure::chart::draw;
use surus_pure::web_view::charts;

const INDEX: &str = include_str!("assets/index.html");
const STYLE: &str = include_str!("assets/style.css");

/// The JavaScript modules, each after those that it imports. They are concatenated, so their
/// top-level names must be unique.
const MODULES: &[&str] = &[
    include_str!("assets/dom.js"),
    include_str!("assets/format.js"),
    include_str!("assets/overview.js"),
    include_str!("assets/cluster.js"),
    include_str!("assets/chart.js"),
    include_str!("assets/flows.js"),
    include_str!("assets/history.js"),
    include_str!("assets/failover.js"),
    include_str!("assets/entries.js"),
    include_str!("assets/main.js"),
];

/// The lines of `index.html` that are replaced.
const STYLE_LINE: &str = r#"<link rel="stylesheet" href="style.css">"#;
const DATA_LINE: &str = "<!-- data -->";
const SCRIPT_LINE: &str = r#"<script type="module" src="main.js"></script>"#;

/// An HTML document and its content security policy.
pub(super) struct Document {
    pub(super) html: String,
    pub(super) policy: String,
}

/// Returns the page that shows `data` and makes no requests.
pub fn exported(data: &Value) -> String {
    assemble(Some(data)).html
}

/// Returns the page with `data`, or else the page that polls the daemon.
pub(super) fn assemble(data: Option<&Value>) -> Document {
    // An HTML parser normalizes line ends before the browser computes the hash.
    let style = STYLE.replace('\r', "");
    let script: String = MODULES.iter().map(|module| without_imports(module)).collect();
    let policy = format!(
        "default-src 'none'; script-src {}; style-src {}; img-src data:; connect-src {}; \
         base-uri 'none'; form-action 'none'; require-trusted-types-for 'script'",
        hash(&script),
        hash(&style),
        if data.is_some() { "'none'" } else { "'self'" },
    );
    let head = format!(
        "<meta http-equiv=\"Content-Security-Policy\" content=\"{policy}\">\n<style>{style}</style>"
    );
    let mut embedded = String::new();
    for chart in charts::all() {
        // Only a chart that is much larger than the built-in ones cannot be laid out.
        let picture = draw::svg(chart, None).unwrap_or_default();
        embedded += &format!("<template id=\"chart-{}\">{picture}</template>\n", chart.id);
    }
    embedded += &json_element("charts", &charts::descriptions());
    embedded.extend(data.map(|data| json_element("data", data)));
    // The data is inserted last, so that it is not searched for the other lines.
    let html = INDEX
        .replacen(SCRIPT_LINE, &format!("<script type=\"module\">{script}</script>"), 1)
        .replacen(STYLE_LINE, &head, 1)
        .replacen(DATA_LINE, &embedded, 1);
    Document { html, policy }
}

/// Removes the `import` statements and `export` keywords that start a line.
fn without_imports(module: &str) -> String {
    let (mut code, mut in_import) = (String::new(), false);
    for line in module.lines() {
        if in_import || line.starts_with("import ") {
            in_import = !line.ends_with(';');
        } else {
            code.extend([line.strip_prefix("export ").unwrap_or(line), "\n"]);
        }
    }
    code
}

fn hash(text: &str) -> String {
    format!("'sha256-{}'", STANDARD.encode(Sha256::digest(text)))
}

/// Returns a script element with JSON. Without a `<`, no text can end the element or start a
/// comment in it.
fn json_element(id: &str, value: &Value) -> String {
    let json = value.to_string().replace('<', "\\u003c");
    format!("<script type=\"application/json\" id=\"{id}\">{json}</script>\n")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn data_cannot_end_its_element() {
        let data = json!({"name": "</script><!--<script><img onerror=alert(1)>"});
        let html = exported(&data);
        let (_, rest) = html.split_once("id=\"data\">").expect("the data element");
        let (text, _) = rest.split_once('<').expect("the end tag");
        assert_eq!(serde_json::from_str::<Value>(text).ok(), Some(data));
        assert!(html.contains("connect-src 'none'"));
    }

    #[test]
    fn document_contains_every_asset_and_chart() {
        let html = assemble(None).html;
        for line in [STYLE_LINE, DATA_LINE, SCRIPT_LINE] {
            assert!(INDEX.contains(line) && !html.contains(line), "{line}");
        }
        assert!(!STYLE.contains("</style"));
        assert!(MODULES.iter().all(|code| !code.contains("</script") && !code.contains("<!--")));
        for chart in charts::all() {
            assert!(html.contains(&format!("id=\"chart-{}\"><svg", chart.id)), "{}", chart.id);
        }
    }

    #[test]
    fn imports_and_exports_are_removed() {
        let module = "import { a } from \"./a.js\";\nimport {\n  b,\n} from \"./b.js\";\n\
                      export const c = a + b;\n";
        assert_eq!(without_imports(module), "const c = a + b;\n");
    }
}
