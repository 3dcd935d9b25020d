//! The members of an object: in the order of their first mention, and found by name in logarithmic time.

use std::collections::BTreeMap;
use std::ops::Deref;

use super::Tree;

/// An object with at most this many members needs no index.
const UNINDEXED_MAX: usize = 16;

#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Members {
    list: Vec<(String, Tree)>,
    /// The positions of the members behind the first [`UNINDEXED_MAX`].
    index: BTreeMap<String, usize>,
}

impl Members {
    pub fn find(&self, name: &str) -> Option<&Tree> {
        self.position(name).map(|at| &self.list[at].1)
    }

    pub fn find_mut(&mut self, name: &str) -> Option<&mut Tree> {
        self.position(name).map(|at| &mut self.list[at].1)
    }

    /// Adds a member whose name is new.
    pub fn push(&mut self, name: String, member: Tree) {
        if self.list.len() >= UNINDEXED_MAX {
            self.index.insert(name.clone(), self.list.len());
        }
        self.list.push((name, member));
    }

    pub fn iter_mut(&mut self) -> impl Iterator<Item = (&str, &mut Tree)> {
        self.list.iter_mut().map(|(name, member)| (name.as_str(), member))
    }

    pub fn retain(&mut self, mut keep: impl FnMut(&str, &mut Tree) -> bool) {
        self.list.retain_mut(|(name, member)| keep(name, member));
        *self = std::mem::take(&mut self.list).into();
    }

    pub fn into_vec(self) -> Vec<(String, Tree)> {
        self.list
    }

    fn position(&self, name: &str) -> Option<usize> {
        let early = self.list.iter().take(UNINDEXED_MAX).position(|(known, _)| known == name);
        early.or_else(|| self.index.get(name).copied())
    }
}

impl Deref for Members {
    type Target = [(String, Tree)];

    fn deref(&self) -> &Self::Target {
        &self.list
    }
}

impl From<Vec<(String, Tree)>> for Members {
    fn from(list: Vec<(String, Tree)>) -> Members {
        let index = list.iter().enumerate().skip(UNINDEXED_MAX).map(|(at, (name, _))| (name.clone(), at)).collect();
        Members { list, index }
    }
}

impl FromIterator<(String, Tree)> for Members {
    fn from_iter<I: IntoIterator<Item = (String, Tree)>>(members: I) -> Members {
        Vec::from_iter(members).into()
    }
}
