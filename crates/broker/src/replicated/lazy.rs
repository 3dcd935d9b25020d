//! A list that takes 8 bytes until it is changed. Most lists of a million offline sessions are empty.

use std::ops::{Deref, DerefMut};

use serde::{Deserialize, Deserializer, Serialize, Serializer};

#[derive(Clone, Debug, Default)]
pub(super) struct Lazy<L>(Option<Box<L>>);

pub(super) trait List: Default + 'static {
    const EMPTY: &'static Self;

    /// Frees unused memory. Returns false if the list is empty.
    fn shrink(&mut self) -> bool;
}

impl<T: 'static> List for Vec<T> {
    const EMPTY: &'static Self = &Vec::new();

    fn shrink(&mut self) -> bool {
        self.shrink_to_fit();
        !self.is_empty()
    }
}

impl<L: List> Lazy<L> {
    pub fn new(mut list: L) -> Lazy<L> {
        Lazy(list.shrink().then(|| Box::new(list)))
    }

    pub fn shrink_to_fit(&mut self) {
        self.0.take_if(|list| !list.shrink());
    }
}

impl<L: List> Deref for Lazy<L> {
    type Target = L;

    fn deref(&self) -> &L {
        self.0.as_deref().unwrap_or(L::EMPTY)
    }
}

impl<L: List> DerefMut for Lazy<L> {
    fn deref_mut(&mut self) -> &mut L {
        self.0.get_or_insert_default()
    }
}

/// It has the encoding of its list.
impl<L: List + Serialize> Serialize for Lazy<L> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        L::serialize(self, serializer)
    }
}

impl<'de, L: List + Deserialize<'de>> Deserialize<'de> for Lazy<L> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Lazy<L>, D::Error> {
        L::deserialize(deserializer).map(Lazy::new)
    }
}
