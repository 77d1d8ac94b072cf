//! Indexes a chart, for the code that visits all of its states.
use std::ops::Deref;

use super::{Chart, Edge};

/// A chart whose transitions and children can be listed without a search.
pub(crate) struct Indexed<'a> {
    chart: &'a Chart,
    edges: Vec<Vec<&'a Edge>>,
    /// The top-level states, and then the children of each state.
    children: Vec<Vec<usize>>,
}

impl<'a> Indexed<'a> {
    pub fn new(chart: &'a Chart) -> Indexed<'a> {
        let mut edges = vec![Vec::new(); chart.states.len()];
        chart.edges.iter().for_each(|edge| edges[edge.source].push(edge));
        let mut children = vec![Vec::new(); chart.states.len() + 1];
        for (state, row) in chart.states.iter().enumerate() {
            children[row.parent.map_or(0, |parent| parent + 1)].push(state);
        }
        Indexed { chart, edges, children }
    }

    /// Like [`Chart::edges_of`].
    pub fn edges_of(&self, state: usize) -> impl Iterator<Item = &'a Edge> {
        self.edges[state].iter().copied()
    }

    /// Returns the states with this parent, in document order.
    pub fn children(&self, parent: Option<usize>) -> impl Iterator<Item = usize> {
        self.children[parent.map_or(0, |parent| parent + 1)].iter().copied()
    }
}

impl Deref for Indexed<'_> {
    type Target = Chart;

    fn deref(&self) -> &Chart {
        self.chart
    }
}
