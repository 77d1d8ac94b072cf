//! Computes the positions of a chart's states and arrows with the `graphlay` crate.
use graphlay::{
    Direction, Edge, Graph, LayoutError, LayoutOptions, Node, NodeId, Point, PortCentring,
    PortSides, RankConstraint, Rect, Size,
};

use super::arrows::{Arrow, Form};
use crate::Chart;

/// Font sizes in pixels. The font is monospaced, so that text can be measured without it.
pub(super) const NAME_FONT: f64 = 13.0;
pub(super) const SMALL_FONT: f64 = 11.0;
/// The height of a line in the small font.
pub(super) const LINE_HEIGHT: f64 = 14.0;
/// The height of the part of a box that contains the state's name.
pub(super) const NAME_HEIGHT: f64 = 32.0;
/// The distance between the sides of a box and its text.
pub(super) const PADDING: f64 = 12.0;
/// The width of an abbreviated arrow, including `STUB_GAP`.
pub(super) const STUB_WIDTH: f64 = 20.0;
/// The diameter of the dot that points to an initial state.
pub(super) const DOT_SIZE: f64 = 10.0;
/// The distance between an abbreviated arrow and the name of its target.
pub(super) const STUB_GAP: f64 = 6.0;

/// A chart runs from left to right if a state has more outgoing lines than this. Boxes are wider
/// than they are tall, so a column of targets is shorter than a row.
const ROW_TARGETS_MAX: usize = 10;

/// Limits the points at which lines cross a layer, which determine the time that a layout takes.
const WAYPOINTS_MAX: usize = 2_000;

/// The geometry of a chart.
pub(super) struct Layout {
    pub bounds: Rect,
    /// The box of each state.
    pub boxes: Vec<Rect>,
    /// The route of each arrow.
    pub routes: Vec<Route>,
    /// The center of each start dot, and the line from it to the initial state.
    pub starts: Vec<(Point, Vec<Point>)>,
}

/// The geometry of an arrow.
pub(super) struct Route {
    /// The corners of the line. A label divides the line into two pieces.
    pub pieces: Vec<Vec<Point>>,
    /// The center of the label, or `None` if no space is reserved for it.
    pub label: Option<Point>,
}

/// Places the states in layers and routes the arrows around them.
pub(super) fn compute(chart: &Chart, arrows: &[Arrow]) -> Result<Layout, LayoutError> {
    let graph = graph(chart, arrows);
    let placed = graphlay::layout(&graph, &options(arrows))?;
    let (boxes, others) = placed.nodes.split_at(chart.states.len());
    let boxes: Vec<_> = boxes.iter().map(|at| Rect::from_center(at.center, at.size)).collect();

    // The remaining nodes and the edges are consumed in the order in which `graph` added them.
    let mut centers = others.iter().map(|at| at.center);
    let mut lines = placed.edges.into_iter().map(|edge| edge.points);
    let mut stub_offsets = vec![NAME_HEIGHT; boxes.len()];
    let route = |arrow: &Arrow| match arrow.form {
        Form::Line => Route { pieces: lines.by_ref().take(1).collect(), label: None },
        Form::LabeledLine => {
            Route { pieces: lines.by_ref().take(2).collect(), label: centers.next() }
        }
        Form::Common => {
            let corner = boxes[arrow.from].min;
            let (x, y) = (corner.x + PADDING, corner.y + stub_offsets[arrow.from]);
            stub_offsets[arrow.from] += LINE_HEIGHT;
            let points = vec![Point::new(x, y), Point::new(x + STUB_WIDTH - STUB_GAP, y)];
            Route { pieces: vec![points], label: None }
        }
    };
    let routes = arrows.iter().map(route).collect();
    Ok(Layout { bounds: placed.bounds, boxes, routes, starts: centers.zip(lines).collect() })
}

/// Returns a graph with a node for each state, label and start dot, in this order. The library's
/// own edge labels may end up far from their line, so a label is a node that the line passes.
fn graph(chart: &Chart, arrows: &[Arrow]) -> Graph {
    let mut nodes: Vec<_> = (0..chart.states.len()).map(|at| state(chart, arrows, at)).collect();
    let mut edges = vec![];
    for arrow in arrows.iter().filter(|arrow| arrow.form != Form::Common) {
        let edge = |from, to| Edge {
            // Heavier edges are shorter and straighter.
            weight: if arrow.is_usual() { 4.0 } else { 1.0 },
            // A self-transition runs forward to its label and backward from there.
            reverse_for_ranking: arrow.is_backward && from != arrow.to,
            ..Edge::new(id(from), id(to))
        };
        if arrow.form == Form::LabeledLine {
            edges.extend([edge(arrow.from, nodes.len()), edge(nodes.len(), arrow.to)]);
            nodes.push(label(chart, arrow));
        } else {
            edges.push(edge(arrow.from, arrow.to));
        }
    }
    for initial in chart.states.iter().filter_map(|row| row.initial).chain([chart.initial]) {
        edges.push(Edge::new(id(nodes.len()), id(initial)));
        nodes.push(Node {
            size: Size::new(DOT_SIZE, DOT_SIZE),
            rank: RankConstraint::First,
            parent: chart.states[initial].parent.map(id),
            ..Node::default()
        });
    }
    Graph { nodes, edges }
}

fn id(index: usize) -> NodeId {
    NodeId(index as u32)
}

/// Common monospaced fonts are 0.6 em wide. The names in a chart are ASCII.
fn text_width(text: &str, font_size: f64) -> f64 {
    text.len() as f64 * font_size * 0.61
}

/// Returns a box that fits the state's name and its abbreviated arrows.
fn state(chart: &Chart, arrows: &[Arrow], state: usize) -> Node {
    let row = &chart.states[state];
    let (mut width, mut height) = (text_width(&row.name, NAME_FONT), NAME_HEIGHT);
    for arrow in arrows.iter().filter(|arrow| arrow.form == Form::Common && arrow.from == state) {
        width = width.max(STUB_WIDTH + text_width(&chart.states[arrow.to].name, SMALL_FONT));
        height += LINE_HEIGHT;
    }
    Node {
        size: Size::new((width + 2.0 * PADDING).ceil(), height),
        parent: row.parent.map(id),
        ..Node::default()
    }
}

/// Returns a box that fits the arrow's label, in the innermost state that contains both ends.
fn label(chart: &Chart, arrow: &Arrow) -> Node {
    let lines = arrow.label(chart);
    let width = lines.iter().map(|line| text_width(line, SMALL_FONT)).fold(0.0, f64::max);
    let contains_target = |&state: &usize| chart.ancestry(arrow.to).skip(1).any(|at| at == state);
    Node {
        size: Size::new(width.ceil(), lines.len() as f64 * LINE_HEIGHT + 4.0),
        port_sides: Some(PortSides::FacingOnly),
        parent: chart.ancestry(arrow.from).skip(1).find(contains_target).map(id),
        ..Node::default()
    }
}

fn options(arrows: &[Arrow]) -> LayoutOptions {
    let mut options = LayoutOptions::process_map();
    let has_labels = arrows.iter().any(|arrow| arrow.form == Form::LabeledLine);
    let lines = |from: &[Arrow]| from.iter().filter(|arrow| arrow.form == Form::Line).count();
    if arrows.chunk_by(|a, b| a.from == b.from).any(|from| lines(from) > ROW_TARGETS_MAX) {
        options.direction = Direction::LeftRight;
    }
    options.spacing.layer_gap = if has_labels { 18.0 } else { 32.0 };
    options.spacing.node_gap = 20.0;
    options.spacing.dummy_gap = 24.0;
    options.routing.centre_ports = PortCentring::All;
    options.spacing.compound_padding = NAME_HEIGHT;
    options.limits.max_dummies = Some(WAYPOINTS_MAX);
    options
}
