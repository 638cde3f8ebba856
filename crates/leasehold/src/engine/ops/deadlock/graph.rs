//! Finds cycles in a directed graph, in linear time.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::hash::Hash;

#[derive(Debug)]
pub(super) struct Graph<N>(HashMap<N, Vec<N>>);

impl<N> Default for Graph<N> {
    fn default() -> Self {
        Self(HashMap::new())
    }
}

impl<N: Copy + Eq + Hash> Graph<N> {
    pub(super) fn add(&mut self, from: N, to: N) {
        self.0.entry(from).or_default().push(to);
    }

    /// Returns cycles that share no node, by a depth-first search that consumes each edge.
    pub(super) fn cycles(mut self, starts: impl Iterator<Item = N>) -> Vec<Vec<N>> {
        let mut cycles = Vec::new();
        // The position that each visited node had on the path.
        let mut visited = HashMap::new();
        for start in starts {
            let mut path = Vec::new();
            let mut next = Some(start);
            loop {
                match next.map(|node| visited.entry(node)) {
                    Some(Entry::Vacant(node)) => {
                        path.push(*node.key());
                        node.insert(path.len() - 1);
                    }
                    Some(Entry::Occupied(node)) if path.get(*node.get()) == Some(node.key()) => {
                        cycles.push(path.split_off(*node.get()));
                    }
                    Some(Entry::Occupied(_)) => {}
                    None => {
                        path.pop();
                    }
                }
                let Some(last) = path.last() else { break };
                next = self.0.get_mut(last).and_then(Vec::pop);
            }
        }
        cycles
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_each_separate_cycle_behind_a_long_chain() {
        let mut graph = Graph::default();
        let end = 100_000;
        (10..end).for_each(|node| graph.add(node, node + 1));
        for (from, to) in [(end, 1), (1, 2), (2, 1), (3, 4), (4, 5), (4, 6), (5, 3), (7, 6), (7, 8), (8, 6)] {
            graph.add(from, to);
        }
        assert_eq!(graph.cycles((10..end).chain(1..10)), [vec![1, 2], vec![3, 4, 5]]);
    }
}
