//! The structure of a chart's JSON, before its contents are validated.
//!
//! Custom visitors are used instead of `untagged`, so that an unknown key is reported with its line
//! number. A custom map type preserves key order and duplicate keys.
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
    /// A one-sentence description of the flow.
    pub description: Option<String>,
    /// Name of the initial state.
    pub initial: String,
    /// The top-level states.
    pub states: Ordered<StateForm>,
    /// Metadata that is not part of the state machine.
    #[serde(default)]
    pub meta: MetaForm,
}

/// The top-level `meta`.
#[derive(Deserialize, Default)]
#[serde(deny_unknown_fields)]
pub struct MetaForm {
    /// A description of every name.
    #[serde(default)]
    pub vocabulary: Ordered<String>,
}

/// A state with its children.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StateForm {
    /// A one-sentence description of the state.
    pub description: Option<String>,
    /// `"type": "final"`, or absent.
    #[serde(rename = "type")]
    pub kind: Option<Kind>,
    /// `success` or `failure`, for a final state.
    #[serde(default)]
    pub tags: Vec<String>,
    /// Name of the initial child. Required for a compound state.
    pub initial: Option<String>,
    /// The child states.
    pub states: Option<Ordered<StateForm>>,
    /// Transitions by event name.
    #[serde(default)]
    pub on: Ordered<Edges>,
    /// Transitions by delay name.
    #[serde(default)]
    pub after: Ordered<Edges>,
    /// The transitions of a decision, which are evaluated immediately.
    pub always: Option<Edges>,
    /// The state's activity.
    pub invoke: Option<InvokeForm>,
}

/// XState's `type` of a state.
#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Kind {
    Final,
}

/// XState's `invoke`: a state's activity and the transitions for its completion.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct InvokeForm {
    /// Name of the activity.
    pub src: String,
    /// Transitions for a successful activity.
    #[serde(rename = "onDone")]
    pub on_done: Option<Edges>,
    /// Transitions for a failed activity.
    #[serde(rename = "onError")]
    pub on_error: Option<Edges>,
}

/// One transition.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EdgeForm {
    /// The target as written. If it is absent, the machine stays in its state.
    pub target: Option<String>,
    /// Name of the guard.
    pub guard: Option<String>,
    /// Names of the actions, in execution order.
    #[serde(default)]
    pub actions: Vec<String>,
    /// A one-sentence description of the transition.
    pub description: Option<String>,
}

/// One or more transitions: `"copying"`, `{ … }` or `[ … ]`.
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
        out.write_str("a target, a transition or a list of transitions")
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

/// A JSON object that preserves the file's key order and duplicate keys.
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
