//! The JSON's shape, before any of its content is checked.
//!
//! Own visitors instead of `untagged`, so that a stray key is named together with its line; own
//! maps, so that order and repeated keys are kept.
use std::fmt;
use std::marker::PhantomData;

use serde::Deserialize;
use serde::de::value::MapAccessDeserializer;
use serde::de::{Deserializer, MapAccess, SeqAccess, Visitor};

/// The whole file.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ChartForm {
    /// The chart's name.
    pub id: String,
    /// One sentence about the flow.
    pub description: Option<String>,
    /// Name of the state entered first.
    pub initial: String,
    /// The states at the top.
    pub states: Ordered<StateForm>,
    /// Data beside the chart proper.
    #[serde(default)]
    pub meta: MetaForm,
}

/// The top-level `meta`.
#[derive(Deserialize, Default)]
#[serde(deny_unknown_fields)]
pub struct MetaForm {
    /// A sentence for every name.
    #[serde(default)]
    pub vocabulary: Ordered<String>,
}

/// One state, with those inside it.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StateForm {
    /// One sentence about the state.
    pub description: Option<String>,
    /// `"type": "final"`, or absent.
    #[serde(rename = "type")]
    pub kind: Option<Kind>,
    /// `success` or `failure`, of a final state.
    #[serde(default)]
    pub tags: Vec<String>,
    /// Name of the child entered first; a compound state has one.
    pub initial: Option<String>,
    /// The states inside this one.
    pub states: Option<Ordered<StateForm>>,
    /// Edges by the name of their event.
    #[serde(default)]
    pub on: Ordered<Edges>,
    /// Edges by the name of their delay.
    #[serde(default)]
    pub after: Ordered<Edges>,
    /// Edges of a decision, tried at once.
    pub always: Option<Edges>,
    /// The state's work.
    pub invoke: Option<InvokeForm>,
}

/// XState's `type` of a state.
#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Kind {
    Final,
}

/// XState's `invoke`: a state's work, and the edges at its end.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct InvokeForm {
    /// Name of the activity.
    pub src: String,
    /// Edges for its success.
    #[serde(rename = "onDone")]
    pub on_done: Option<Edges>,
    /// Edges for its failure.
    #[serde(rename = "onError")]
    pub on_error: Option<Edges>,
}

/// One edge.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EdgeForm {
    /// The target as written; absent: the machine stays.
    pub target: Option<String>,
    /// Name of the condition.
    pub guard: Option<String>,
    /// Names of the actions, in their order.
    #[serde(default)]
    pub actions: Vec<String>,
    /// One sentence about the edge.
    pub description: Option<String>,
}

/// One edge or several: `"copying"`, `{ … }` or `[ … ]`.
pub struct Edges(pub Vec<EdgeForm>);

impl<'de> Deserialize<'de> for Edges {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Edges, D::Error> {
        from.deserialize_any(EdgesVisitor)
    }
}

struct EdgesVisitor;

impl<'de> Visitor<'de> for EdgesVisitor {
    type Value = Edges;

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("a target, an edge or a list of edges")
    }

    fn visit_str<E>(self, target: &str) -> Result<Edges, E> {
        let target = Some(target.to_owned());
        Ok(Edges(vec![EdgeForm { target, guard: None, actions: vec![], description: None }]))
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Edges, A::Error> {
        Ok(Edges(vec![EdgeForm::deserialize(MapAccessDeserializer::new(map))?]))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Edges, A::Error> {
        let mut edges = vec![];
        while let Some(Edges(more)) = list.next_element()? {
            edges.extend(more);
        }
        Ok(Edges(edges))
    }
}

/// A JSON object in the file's order, repeated keys included.
pub struct Ordered<T>(pub Vec<(String, T)>);

impl<T> Default for Ordered<T> {
    fn default() -> Self {
        Ordered(vec![])
    }
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Ordered<T> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_map(OrderedVisitor(PhantomData))
    }
}

struct OrderedVisitor<T>(PhantomData<T>);

impl<'de, T: Deserialize<'de>> Visitor<'de> for OrderedVisitor<T> {
    type Value = Ordered<T>;

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Ordered<T>, A::Error> {
        let mut entries = vec![];
        while let Some(entry) = map.next_entry()? {
            entries.push(entry);
        }
        Ok(Ordered(entries))
    }
}
