//! Pages of long lists.

use std::ops::Range;

/// A part of a long list: `_page` and `_limit` of the REST API.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Page {
    /// Number of the page, from 1. As in 4.4, page 0 is the first one too.
    pub page: usize,
    /// Items per page.
    pub limit: usize,
}

impl Page {
    /// The largest page, unless `management.max_row_limit` is larger.
    pub const LIMIT_MAX: usize = 10_000;

    /// Number of items before this page.
    pub fn skip(self) -> usize {
        self.page.saturating_sub(1).saturating_mul(self.limit)
    }

    /// The positions of its items in the list.
    pub fn range(self) -> Range<usize> {
        self.skip()..self.skip().saturating_add(self.limit)
    }

    /// Cuts this page out of a complete list.
    pub fn select_from<T>(self, items: impl ExactSizeIterator<Item = T>) -> Listing<T> {
        let count = items.len();
        Listing { items: items.skip(self.skip()).take(self.limit).collect(), count }
    }

    /// Like [`Page::select_from`], for a list of unknown length. It keeps only the items of the page.
    pub fn select_counting<T>(self, all: impl Iterator<Item = T>) -> Listing<T> {
        let (mut items, part) = (Vec::new(), self.range());
        let count = all.fold(0, |at, item| {
            items.extend(part.contains(&at).then_some(item));
            at + 1
        });
        Listing { items, count }
    }
}

/// One page of a list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Listing<T> {
    /// At most `limit` items. Their order is the same on all pages.
    pub items: Vec<T>,
    /// Number of items on all pages.
    pub count: usize,
}

impl<T> Listing<T> {
    /// Converts the items of this page.
    pub fn map<U>(self, convert: impl FnMut(T) -> U) -> Listing<U> {
        Listing { items: self.items.into_iter().map(convert).collect(), count: self.count }
    }
}
