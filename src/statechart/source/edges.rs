//! Second pass over the parsed JSON: adds all transitions, now that every target state is known.
use std::borrow::Cow;
use std::collections::BTreeSet;

use super::super::{Edge, Trigger};
use super::form::{EdgeForm, Ordered, StateForm};
use super::{Reader, shortened};

impl Reader {
    pub fn edges(&mut self, forms: &Ordered<StateForm>) {
        for (name, form) in &forms.0 {
            self.edges_of(name, form);
            if let Some(children) = &form.states {
                self.edges(children);
            }
        }
    }

    fn edges_of(&mut self, name: &str, form: &StateForm) {
        let Some(&index) = self.states.get(name) else { return };
        let (state, source) = (Some(name), (index, name));
        self.check_duplicates(name, "event", &form.on);
        self.check_duplicates(name, "delay", &form.after);
        for edge in form.always.iter().flat_map(|edges| &edges.0) {
            self.edge(source, Trigger::Always, edge);
        }
        for (event, edges) in &form.on.0 {
            let event = self.word(state, "event", event, |chart| &mut chart.events);
            edges.0.iter().for_each(|edge| self.edge(source, Trigger::Event(event), edge));
        }
        if let Some(invoke) = &form.invoke {
            invoke.on_done.iter().flat_map(|edges| &edges.0).for_each(|edge| {
                self.edge(source, Trigger::Done, edge);
            });
            invoke.on_error.iter().flat_map(|edges| &edges.0).for_each(|edge| {
                self.edge(source, Trigger::Error, edge);
            });
        }
        for (delay, edges) in &form.after.0 {
            if !delay.ends_with("_timeout") && !delay.ends_with("_delay") {
                let problem = format!("the delay `{delay}` must end in `_timeout` or `_delay`");
                self.fault(name, problem);
            }
            let delay = self.word(state, "delay", delay, |chart| &mut chart.delays);
            edges.0.iter().for_each(|edge| self.edge(source, Trigger::After(delay), edge));
        }
    }

    fn edge(&mut self, (index, source): (usize, &str), trigger: Trigger, form: &EdgeForm) {
        let guard = form
            .guard
            .as_deref()
            .map(|guard| self.word(Some(source), "guard", guard, |chart| &mut chart.guards));
        let actions = form
            .actions
            .iter()
            .map(|action| self.word(Some(source), "action", action, |chart| &mut chart.actions));
        let actions = Cow::Owned(actions.collect());
        let target = form.target.as_deref().and_then(|target| {
            let found = self.target(index, target);
            if found.is_none() {
                let problem = format!(
                    "{} has an unknown target: `{target}` (use a sibling's name, `.child`, or the \
                     full path `#{}.…`)",
                    self.chart.trigger_text(trigger),
                    shortened(&self.chart.id)
                );
                self.fault(source, problem.trim_start());
            }
            found
        });
        let description = form.description.clone().map(Cow::Owned);
        let edge = Edge { source: index, trigger, guard, target, actions, description };
        self.chart.edges.to_mut().push(edge);
    }

    /// Resolves a target as XState does.
    fn target(&self, source: usize, target: &str) -> Option<usize> {
        let (from, path) = if let Some(path) = target.strip_prefix('#') {
            (None, path.strip_prefix(self.chart.id.as_ref())?.strip_prefix('.')?)
        } else if let Some(path) = target.strip_prefix('.') {
            (Some(source), path)
        } else {
            (self.chart.states[source].parent, target)
        };
        path.split('.').try_fold(from, |parent, name| {
            let index = *self.states.get(name)?;
            (self.chart.states[index].parent == parent).then_some(Some(index))
        })?
    }

    fn check_duplicates<T>(&mut self, state: &str, kind: &str, forms: &Ordered<T>) {
        let mut seen = BTreeSet::new();
        for (name, _) in &forms.0 {
            if !seen.insert(name) {
                self.fault(state, format!("the {kind} `{name}` is listed twice"));
            }
        }
    }
}
