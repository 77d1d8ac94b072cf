//! Writes a chart as SVG.
use std::fmt::Write as _;

use graphlay::{Point, Rect};

use super::arrows::{self, Arrow, Form};
use super::layout::{self, DOT_SIZE, LINE_HEIGHT, NAME_FONT, NAME_HEIGHT, PADDING, Route};
use super::layout::{SMALL_FONT, STUB_GAP};
use crate::{Chart, Fault};

/// Limits that keep the layout of an arbitrary chart file to a few seconds.
const STATES_MAX: usize = 100;
const TRANSITIONS_MAX: usize = 500;

const MARGIN: f64 = 16.0;
const CORNER_RADIUS: f64 = 6.0;
const ARROWHEAD_LENGTH: f64 = 7.0;

const BACKGROUND_COLOR: &str = "#ffffff";
const NAME_COLOR: &str = "#1c2430";
const LABEL_COLOR: &str = "#4a5565";
const LINE_COLOR: &str = "#6b7686";

/// Renders the chart as an SVG image, and highlights the state with the index `current`.
///
/// The output is deterministic. It contains no styles, scripts or IDs, so that a page with a strict
/// content security policy can embed several charts. A style sheet can use these groups:
///
/// | Group | Attributes | Further classes |
/// |---|---|---|
/// | `.state` | `data-state` | `initial`, `final`, `failure`, `compound`, `current` |
/// | `.edge` | `data-from`, `data-to` | `common` |
/// | `.start` | | |
///
/// A state contains a `rect` and a `text`, and an edge a `.line`, an `.arrow` and a `.label`.
///
/// All transitions from one state to another share an edge, and transitions without a target are
/// omitted. If many states lead to the same target, their edges are `common`: each is a short arrow
/// and the name of the target, inside the box of its source. Labels are hidden in large charts.
///
/// # Errors
/// Returns an error if the chart is too large to lay out.
pub fn svg(chart: &Chart, current: Option<usize>) -> Result<String, Fault> {
    let fault = |problem| Fault { state: None, problem };
    if chart.states.len() > STATES_MAX || chart.edges.len() > TRANSITIONS_MAX {
        return Err(fault(format!(
            "the chart has more than {STATES_MAX} states or {TRANSITIONS_MAX} transitions"
        )));
    }
    let arrows = arrows::merge(chart);
    let layout = layout::compute(chart, &arrows).map_err(|error| fault(error.to_string()))?;
    let (x, y) = (layout.bounds.min.x - MARGIN, layout.bounds.min.y - MARGIN);
    let width = layout.bounds.width() + 2.0 * MARGIN;
    let height = layout.bounds.height() + 2.0 * MARGIN;
    let size = format!(r#"width="{width:.0}" height="{height:.0}""#);
    let mut out = format!(
        r#"<svg class="chart" data-chart="{}" viewBox="{x:.0} {y:.0} {width:.0} {height:.0}" {size}
 xmlns="http://www.w3.org/2000/svg" font-size="{SMALL_FONT}"
 font-family="ui-monospace, Menlo, Consolas, 'DejaVu Sans Mono', monospace">
<rect class="background" x="{x:.0}" y="{y:.0}" {size} rx="8" fill="{BACKGROUND_COLOR}"/>
"#,
        escape(&chart.id)
    );
    // Parents precede their children, so the children are painted over them.
    for (index, &area) in layout.boxes.iter().enumerate() {
        out += &state(chart, index, area, current == Some(index));
    }
    for (Point { x, y }, points) in &layout.starts {
        let (radius, line) = (DOT_SIZE / 2.0, line(std::slice::from_ref(points)));
        let dot = format!(r#"<circle cx="{x:.1}" cy="{y:.1}" r="{radius}" fill="{LINE_COLOR}"/>"#);
        let _ = writeln!(out, r#"<g class="start">{dot}{line}</g>"#);
    }
    for (arrow, route) in arrows.iter().zip(&layout.routes) {
        out += &edge(chart, arrow, route);
    }
    Ok(out + "</svg>\n")
}

fn state(chart: &Chart, index: usize, area: Rect, is_current: bool) -> String {
    let row = &chart.states[index];
    let initial = row.parent.map_or(Some(chart.initial), |parent| chart.states[parent].initial);
    let is_compound = row.initial.is_some();
    let classes = [
        (initial == Some(index), " initial"),
        (row.is_final, " final"),
        (row.is_failure, " failure"),
        (is_compound, " compound"),
        (is_current, " current"),
    ];
    let classes: String = classes.iter().filter(|class| class.0).map(|class| class.1).collect();
    // Each kind of state also has its own outline, so that color is not the only difference.
    let paint = match () {
        () if is_current => r##"fill="#ffe9a8" stroke="#9a6700" stroke-width="3.5""##,
        () if row.is_failure => {
            r##"fill="#fdeceb" stroke="#c0362c" stroke-width="2" stroke-dasharray="5 3""##
        }
        () if row.is_final => r##"fill="#e4f5e9" stroke="#1f7a3f" stroke-width="2""##,
        () if is_compound => r##"fill="none" stroke="#a9b2bf""##,
        () => r##"fill="#edf3fb" stroke="#4a72a8""##,
    };
    let radius = if row.is_final { NAME_HEIGHT / 2.0 } else { CORNER_RADIUS };
    let (Point { x, y }, width, height) = (area.min, area.width(), area.height());
    let (anchor, indent) = if is_compound { ("start", PADDING) } else { ("middle", width / 2.0) };
    let (name, description) = (escape(&row.name), escape(&row.description));
    format!(
        r#"<g class="state{classes}" data-state="{name}"><title>{description}</title>
 <rect x="{x:.1}" y="{y:.1}" width="{width:.1}" height="{height:.1}" rx="{radius}" {paint}/>
 <text x="{:.1}" y="{:.1}" text-anchor="{anchor}"
  font-size="{NAME_FONT}" fill="{NAME_COLOR}">{name}</text></g>
"#,
        x + indent,
        baseline(y + NAME_HEIGHT / 2.0, NAME_FONT),
    )
}

fn edge(chart: &Chart, arrow: &Arrow, route: &Route) -> String {
    let (from, to) = (escape(&chart.states[arrow.from].name), escape(&chart.states[arrow.to].name));
    let lines: Vec<_> = arrow.label(chart).iter().map(|line| escape(line)).collect();
    let points = route.pieces.concat();
    let class = if arrow.form == Form::Common { "edge common" } else { "edge" };
    let mut out = format!(r#"<g class="{class}" data-from="{from}" data-to="{to}">"#);
    let _ = writeln!(out, "<title>{from} → {to}: {}</title>", lines.join(", "));
    let _ = writeln!(out, " {}", line(&route.pieces));
    if let (true, Some(tip)) = (arrow.form == Form::Common, points.last()) {
        let (x, y) = (tip.x + STUB_GAP, baseline(tip.y, SMALL_FONT));
        let position = format!(r#"x="{x:.1}" y="{y:.1}""#);
        let _ =
            writeln!(out, r#" <text class="target" {position} fill="{LABEL_COLOR}">{to}</text>"#);
    }
    let visibility = if route.label.is_some() { "" } else { r#" visibility="hidden""# };
    let _ = write!(
        out,
        r#" <text class="label"{visibility} text-anchor="middle" fill="{LABEL_COLOR}"
  stroke="{BACKGROUND_COLOR}" stroke-width="3" stroke-linejoin="round" paint-order="stroke">"#
    );
    let Point { x, y } = route.label.unwrap_or_else(|| middle(&points));
    for (index, line) in lines.iter().enumerate() {
        let offset = (index as f64 - (lines.len() - 1) as f64 / 2.0) * LINE_HEIGHT;
        let y = baseline(y + offset, SMALL_FONT);
        let _ = write!(out, r#"<tspan x="{x:.1}" y="{y:.1}">{line}</tspan>"#);
    }
    out + "</text></g>\n"
}

/// Returns a line with rounded corners and an arrowhead. A marker would require an ID.
fn line(pieces: &[Vec<Point>]) -> String {
    let Some(&[.., before, tip]) = pieces.last().map(Vec::as_slice) else { return String::new() };
    let scale = ARROWHEAD_LENGTH / distance(before, tip).max(f64::EPSILON);
    let (dx, dy) = ((tip.x - before.x) * scale, (tip.y - before.y) * scale);
    let base = |side: f64| pair(Point::new(tip.x - dx + side * dy, tip.y - dy - side * dx));
    let head = [pair(tip), base(0.45), base(-0.45)].join(" ");
    let path: String = pieces.iter().map(|points| rounded(points)).collect();
    let path = format!(r#"<path class="line" d="{path}""#);
    let head = format!(r#"<polygon class="arrow" points="{head}" fill="{LINE_COLOR}"/>"#);
    format!(r#"{path} fill="none" stroke="{LINE_COLOR}" stroke-width="1.2"/>{head}"#)
}

fn rounded(points: &[Point]) -> String {
    let (&[start, ..], &[.., end]) = (points, points) else { return String::new() };
    let curve = |corner: &[Point]| {
        let cut = |end| pair(toward(corner[1], end, CORNER_RADIUS));
        format!("L{}Q{} {}", cut(corner[0]), pair(corner[1]), cut(corner[2]))
    };
    format!("M{}{}L{}", pair(start), points.windows(3).map(curve).collect::<String>(), pair(end))
}

/// Returns the point at `length` from `from` in the direction of `to`, but at most halfway.
fn toward(from: Point, to: Point, length: f64) -> Point {
    let share = (length / distance(from, to)).min(0.5);
    Point::new(from.x + (to.x - from.x) * share, from.y + (to.y - from.y) * share)
}

/// Returns the length of a horizontal or vertical segment.
fn distance(from: Point, to: Point) -> f64 {
    (to.x - from.x).abs() + (to.y - from.y).abs()
}

/// Returns the center of the longest segment of a line.
fn middle(points: &[Point]) -> Point {
    let length = |ends: &[Point]| distance(ends[0], ends[1]);
    let longest = points.windows(2).max_by(|a, b| length(a).total_cmp(&length(b)));
    longest.map_or(Point::new(0.0, 0.0), |ends| toward(ends[0], ends[1], f64::INFINITY))
}

fn pair(Point { x, y }: Point) -> String {
    format!("{x:.1},{y:.1}")
}

/// Returns the baseline of text that is centered on `y`. Some viewers ignore `dominant-baseline`.
fn baseline(y: f64, font_size: f64) -> f64 {
    y + 0.33 * font_size
}

/// Escapes text for an element or an attribute, and replaces the characters that XML forbids.
fn escape(text: &str) -> String {
    let text = text.replace(|c: char| c.is_control() || matches!(c, '\u{fffe}' | '\u{ffff}'), " ");
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;")
}
