//! Pages of long lists.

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

    /// Cuts this page out of a complete list.
    pub fn select_from<T>(self, items: impl ExactSizeIterator<Item = T>) -> Listing<T> {
        let count = items.len();
        Listing { items: items.skip(self.skip()).take(self.limit).collect(), count }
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
