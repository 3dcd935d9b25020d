//! A trie of wildcard filters, level by level. A node is a few numbers in a slab, an edge is one number in a hash table, and the
//! text of a level is stored once. Matching uses an explicit stack instead of recursion, so that a hostile topic of thirty
//! thousand levels does not overflow the stack.

use std::hash::BuildHasher;
use std::num::NonZeroU32;

use foldhash::fast::FixedState;
use hashbrown::HashTable;
use smallvec::SmallVec;

use super::levels::LevelInterner;
use crate::collections::shrink::remove_and_shrink;
use crate::collections::slots::Slots;

/// Marks the absence of a node, a level or a filter.
const NONE: u32 = u32::MAX;
const ROOT: u32 = 0;

/// A set of wildcard filters with a number for each.
pub(super) struct Trie {
    hasher: FixedState,
    nodes: Slots<Node>,
    /// The child nodes, indexed by parent and level. Children for `+` are not included.
    edges: HashTable<u32>,
    levels: LevelInterner,
    filters: usize,
}

struct Node {
    parent: u32,
    /// The id of this node's interned topic level; [`NONE`] for `+`.
    level: u32,
    /// The child node for `+`.
    plus: u32,
    /// The id of the filter that ends at this trie node.
    here: u32,
    /// The filter that ends with `/#` below this level.
    rest: u32,
    /// One more than the number of children of this node, including the child for `+`.
    references: NonZeroU32,
}

const _: () = assert!(size_of::<Option<Node>>() == 24, "a free slot needs no tag");

impl Node {
    fn new(parent: u32, level: u32) -> Node {
        Node { parent, level, plus: NONE, here: NONE, rest: NONE, references: NonZeroU32::MIN }
    }

    fn add_child(&mut self) {
        self.references = self.references.saturating_add(1);
    }

    fn remove_child(&mut self) {
        self.references = NonZeroU32::new(self.references.get() - 1).unwrap_or(NonZeroU32::MIN);
    }
}

impl Trie {
    pub(super) fn new(seed: u64) -> Trie {
        let mut nodes = Slots::default();
        nodes.insert(Node::new(NONE, NONE));
        let hasher = FixedState::with_seed(seed);
        Trie { hasher, nodes, edges: HashTable::new(), levels: LevelInterner::new(seed), filters: 0 }
    }

    /// Adds a filter that the trie does not have yet.
    pub(super) fn insert(&mut self, filter: &str, id: u32) {
        self.filters += 1;
        let mut at = ROOT;
        for level in filter.split('/') {
            match level {
                "#" => break,
                "+" => {
                    if self.nodes[at as usize].plus == NONE {
                        let new = self.nodes.insert(Node::new(at, NONE)) as u32;
                        self.nodes[at as usize].plus = new;
                        self.nodes[at as usize].add_child();
                    }
                    at = self.nodes[at as usize].plus;
                }
                _ => at = self.child_or_new(at, level),
            }
        }
        let node = &mut self.nodes[at as usize];
        *(if ends_with_hash(filter) { &mut node.rest } else { &mut node.here }) = id;
    }

    /// Removes a filter.
    pub(super) fn remove(&mut self, filter: &str) {
        let mut at = ROOT;
        for level in filter.split('/') {
            let next = match level {
                "#" => break,
                "+" => self.nodes[at as usize].plus,
                _ => self.levels.find(level).map_or(NONE, |l| self.child(at, l)),
            };
            if next == NONE {
                return;
            }
            at = next;
        }
        self.filters -= 1;
        let node = &mut self.nodes[at as usize];
        *(if ends_with_hash(filter) { &mut node.rest } else { &mut node.here }) = NONE;
        self.prune(at);
    }

    /// Calls `sink` with the number of each filter that matches the topic. Wildcards do not match a first level that starts with
    /// `$`. [MQTT-4.7.2-1]
    pub(super) fn matches(&self, topic: &str, mut sink: impl FnMut(u32)) {
        if self.filters == 0 {
            return;
        }
        let levels: SmallVec<u32, 24> = topic.split('/').map(|l| self.levels.find(l).unwrap_or(NONE)).collect();
        let reserved = topic.starts_with('$');
        let mut open: SmallVec<(u32, u32), 24> = SmallVec::new();
        open.push((ROOT, 0));
        while let Some((at, depth)) = open.pop() {
            let node = &self.nodes[at as usize];
            let wild = !(reserved && depth == 0);
            if node.rest != NONE && wild {
                sink(node.rest);
            }
            let Some(&level) = levels.get(depth as usize) else {
                if node.here != NONE {
                    sink(node.here);
                }
                continue;
            };
            if node.plus != NONE && wild {
                open.push((node.plus, depth + 1));
            }
            if level != NONE {
                let child = self.child(at, level);
                if child != NONE {
                    open.push((child, depth + 1));
                }
            }
        }
    }

    fn edge_hash(hasher: &FixedState, parent: u32, level: u32) -> u64 {
        hasher.hash_one((u64::from(parent) << 32) | u64::from(level))
    }

    fn rehash_edge(hasher: &FixedState, nodes: &Slots<Node>) -> impl Fn(&u32) -> u64 {
        move |&n| {
            let node = &nodes[n as usize];
            Self::edge_hash(hasher, node.parent, node.level)
        }
    }

    fn child(&self, parent: u32, level: u32) -> u32 {
        let hash = Self::edge_hash(&self.hasher, parent, level);
        let same = |&n: &u32| {
            let node = &self.nodes[n as usize];
            node.parent == parent && node.level == level
        };
        self.edges.find(hash, same).copied().unwrap_or(NONE)
    }

    fn child_or_new(&mut self, parent: u32, text: &str) -> u32 {
        let level = self.levels.intern(text);
        let child = self.child(parent, level);
        if child != NONE {
            self.levels.release(level);
            return child;
        }
        let new = self.nodes.insert(Node::new(parent, level)) as u32;
        self.nodes[parent as usize].add_child();
        let hash = Self::edge_hash(&self.hasher, parent, level);
        self.edges.insert_unique(hash, new, Self::rehash_edge(&self.hasher, &self.nodes));
        new
    }

    /// Removes nodes that no filter needs any more, from `at` upwards.
    fn prune(&mut self, mut at: u32) {
        while at != ROOT {
            let node = &self.nodes[at as usize];
            if node.references.get() > 1 || node.here != NONE || node.rest != NONE {
                return;
            }
            let (parent, level) = (node.parent, node.level);
            if level == NONE {
                self.nodes[parent as usize].plus = NONE;
            } else {
                let hash = Self::edge_hash(&self.hasher, parent, level);
                let rehash = Self::rehash_edge(&self.hasher, &self.nodes);
                remove_and_shrink(&mut self.edges, hash, |&n| n == at, rehash);
                self.levels.release(level);
            }
            self.nodes.remove(at as usize);
            self.nodes[parent as usize].remove_child();
            at = parent;
        }
    }
}

fn ends_with_hash(filter: &str) -> bool {
    filter == "#" || filter.ends_with("/#")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn removed_filters_leave_no_nodes_behind() {
        let mut trie = Trie::new(1);
        let filters = ["a/+/c", "a/#", "#", "+", "a/b/+", "+/+/#", "//+", "$SYS/#"];
        for (n, filter) in filters.iter().enumerate() {
            trie.insert(filter, n as u32);
        }
        for filter in filters {
            trie.remove(filter);
        }
        trie.remove("a/+/x");
        assert_eq!((trie.nodes.len(), trie.edges.len(), trie.filters), (1, 0, 0));
        assert!(trie.levels.is_empty());
    }

    #[test]
    fn a_topic_of_thirty_thousand_levels_needs_no_recursion() {
        let mut trie = Trie::new(1);
        let topic = "/".repeat(30_000);
        trie.insert(&format!("{}+", "/".repeat(30_000)), 7);
        trie.insert(&"+/".repeat(30_000), 8);
        let mut found = Vec::new();
        trie.matches(&topic, |id| found.push(id));
        found.sort_unstable();
        assert_eq!(found, [7, 8]);
    }
}
