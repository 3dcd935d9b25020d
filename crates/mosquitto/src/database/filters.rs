//! Finds the subscriptions that match a topic, without a look at all the others.

use std::collections::HashMap;

use crate::budget::Budget;

/// A tree with a node for each level of a filter. Node 0 is the root.
pub(super) struct FilterTree<'a, T> {
    children: HashMap<(usize, &'a str), usize>,
    values: Vec<Vec<T>>,
}

impl<'a, T> FilterTree<'a, T> {
    pub fn new() -> Self {
        FilterTree { children: HashMap::new(), values: vec![Vec::new()] }
    }

    pub fn insert(&mut self, filter: &'a str, value: T) {
        let mut node = 0;
        for level in filter.split('/') {
            node = *self.children.entry((node, level)).or_insert_with(|| {
                self.values.push(Vec::new());
                self.values.len() - 1
            });
        }
        self.values[node].push(value);
    }

    /// Each visited node costs one of `steps`. Filters with `+` can double their number at each level.
    pub fn matching(&self, topic: &'a str, steps: &Budget) -> Result<Vec<&T>, &'static str> {
        let child = |node: usize, level: &'a str| self.children.get(&(node, level)).copied();
        // A filter that starts with a wildcard matches no topic that starts with `$` [MQTT-4.7.2-1].
        let wildcard = |node, level| child(node, level).filter(|_| node > 0 || !topic.starts_with('$'));
        let (mut nodes, mut found) = (vec![0], Vec::new());
        for level in topic.split('/') {
            steps.spend(nodes.len() * (1 + level.len() / 64))?;
            found.extend(nodes.iter().filter_map(|node| wildcard(*node, "#")));
            nodes = nodes.iter().flat_map(|node| [child(*node, level), wildcard(*node, "+")]).flatten().collect();
        }
        found.extend(nodes.iter().flat_map(|node| [Some(*node), child(*node, "#")]).flatten());
        Ok(found.into_iter().flat_map(|node| &self.values[node]).collect())
    }
}
