//! Exchanges the flow at the bottom of the stack between `node` and `cutover`.
//!
//! The `node` flow is reset to its initial state before it is replaced, so that it never resumes a
//! step from before the cutover. It keeps its knowledge.
use std::io;

use serde::Deserialize;
use serde_json::Value;

use super::{Directive, Frame, Moved, Outcome, Run};
use crate::flow::cutover::{self, Cutover};
use crate::flow::node::Node;
use crate::machine::any::{self, AnyJournal};
use crate::machine::{FollowsSituation, Machine};
use crate::node::cutover_part::Cue;

/// The knowledge of both flows while the other one runs.
#[derive(Default)]
pub(super) struct Parked {
    node: Node,
    cutover: Cutover,
}

impl Frame {
    /// Creates the frame at the bottom of the stack from the last records of the `node` and
    /// `cutover` flows.
    ///
    /// # Errors
    /// Returns an error if the journal cannot be written.
    pub fn root(
        (node, cutover): (Option<Value>, Option<Value>),
        id: String,
        journal: &mut dyn AnyJournal,
    ) -> io::Result<(Frame, Vec<Directive>)> {
        let is_unfinished =
            cutover.as_ref().is_some_and(|it| it["to"] != cutover::State::Left.name());
        let parked = Parked { node: knowledge(&node), cutover: knowledge(&cutover) };
        let (mut frame, directives) = match is_unfinished {
            true => Frame::fresh(parked.cutover.clone(), id, journal)?,
            false => Frame::node(node, id, journal)?,
        };
        frame.parked = Some(Box::new(parked));
        Ok((frame, directives))
    }

    /// Returns true if this frame was created by [`Frame::root`].
    pub fn is_root(&self) -> bool {
        self.parked.is_some()
    }

    /// Returns the state and the knowledge of the `cutover` flow, if this frame runs it.
    pub fn cutover(&self) -> Option<(cutover::State, &Cutover)> {
        let machine = self.machine.as_any().downcast_ref::<Machine<Cutover>>()?;
        Some((machine.state(), machine.knowledge()))
    }

    /// Handles this node's part in a cutover. The driver calls this before it delivers each
    /// situation, so that the `node` flow never acts on a situation that concerns the cutover.
    ///
    /// # Errors
    /// Returns an error if the journal cannot be written.
    pub fn cue(&mut self, cue: &Cue, journal: &mut dyn AnyJournal) -> Outcome {
        let node = self.machine.as_any().downcast_ref::<Machine<Node>>();
        let Some(parked) = &mut self.parked else { return Ok(None) };
        if let Some(node) = node {
            if !parked.cutover.claims(cue) || crate::flow::any::is_stopping(node) {
                return Ok(None);
            }
            parked.node = node.knowledge().clone();
            let (node, cutover) = (parked.node.clone(), parked.cutover.clone());
            Frame::fresh(node, self.run.child(), journal)?;
            return self.replace(cutover, journal).map(Some);
        }
        let moved = self.step(journal, None, |machine, journal| {
            any::deliver::<Cutover>(machine, cutover::Event::SituationChanged(cue.clone()), journal)
        })?;
        let Some((cutover::State::Left, flow)) = self.cutover() else { return Ok(moved) };
        let flow = flow.clone();
        let parked = self.parked.get_or_insert_default();
        parked.cutover = flow;
        let node = parked.node.clone();
        self.replace(node, journal).map(Some)
    }

    fn fresh<F: FollowsSituation>(
        knowledge: F,
        id: String,
        journal: &mut dyn AnyJournal,
    ) -> io::Result<(Frame, Vec<Directive>)> {
        Frame::started(Run { id, ..Run::default() }, journal, |it| any::start(knowledge, it))
    }

    /// Starts another flow in this frame.
    fn replace<F: FollowsSituation>(
        &mut self,
        knowledge: F,
        journal: &mut dyn AnyJournal,
    ) -> io::Result<Moved> {
        let (from, first_visit) = (self.machine.state(), self.machine.visit() + 1);
        // The ID differs from that of every earlier run, so no child is resumed.
        let (root, _) = self.run.id.split_once('+').unwrap_or((&self.run.id, ""));
        let run = Run { id: format!("{root}+{first_visit}"), ..Run::default() };
        let (frame, directives) =
            Frame::started(run, journal, |journal| any::start_at(knowledge, first_visit, journal))?;
        *self = Frame { parked: self.parked.take(), ..frame };
        let directives = [Directive::Cancel].into_iter().chain(directives).collect();
        Ok(Moved { from, to: self.machine.state(), cause: self.cause.clone(), directives })
    }
}

fn knowledge<F: Default + for<'de> Deserialize<'de>>(record: &Option<Value>) -> F {
    record.as_ref().and_then(|it| F::deserialize(&it["knowledge"]).ok()).unwrap_or_default()
}
