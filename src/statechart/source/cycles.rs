//! Uses Kosaraju's algorithm to find the nodes of a directed graph that are part of a cycle.

/// Returns for each node whether a path leads back to it. `successors` lists the edges by source.
pub fn on_cycle(successors: &[Vec<usize>]) -> Vec<bool> {
    let mut predecessors = vec![Vec::new(); successors.len()];
    for (from, targets) in successors.iter().enumerate() {
        targets.iter().for_each(|&to| predecessors[to].push(from));
    }
    let mut component = vec![None; successors.len()];
    for root in postorder(successors).into_iter().rev() {
        let mut todo = vec![root];
        while let Some(at) = todo.pop() {
            if component[at].is_none() {
                component[at] = Some(root);
                todo.extend(&predecessors[at]);
            }
        }
    }
    let returns = |at: usize| successors[at].iter().any(|&to| component[to] == component[at]);
    (0..successors.len()).map(returns).collect()
}

/// Returns the nodes in the order in which a depth-first search leaves them. A recursive search
/// could overflow the stack.
fn postorder(successors: &[Vec<usize>]) -> Vec<usize> {
    let (mut order, mut seen) = (Vec::new(), vec![false; successors.len()]);
    let mut todo: Vec<_> = (0..successors.len()).map(|at| (at, false)).collect();
    while let Some((at, is_done)) = todo.pop() {
        if is_done {
            order.push(at);
        } else if !std::mem::replace(&mut seen[at], true) {
            todo.push((at, true));
            todo.extend(successors[at].iter().map(|&to| (to, false)));
        }
    }
    order
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn result_equals_transitive_closure_for_every_graph_of_four_nodes() {
        for bits in 0..1_u32 << 16 {
            let targets = |from: usize| (0..4).filter(move |to| bits >> (from * 4 + to) & 1 == 1);
            let returns = |start: usize| {
                let step = |all: Vec<usize>| Vec::from_iter(all.into_iter().flat_map(targets));
                let levels = std::iter::successors(Some(vec![start]), |it| Some(step(it.clone())));
                levels.skip(1).take(4).any(|level| level.contains(&start))
            };
            let graph = Vec::from_iter((0..4).map(|from| targets(from).collect()));
            assert_eq!(on_cycle(&graph), Vec::from_iter((0..4).map(returns)), "{graph:?}");
        }
    }
}
