//! Paths such as `/3/0/7/1`: object, object instance, resource and resource instance.
#![deny(clippy::indexing_slicing)]

use std::fmt;

/// A path of up to four ids. The default is the root.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Path {
    ids: [u16; Path::DEPTH_MAX],
    depth: u8,
}

impl Path {
    /// Maximum number of ids in a path, which is the depth of a resource instance.
    pub const DEPTH_MAX: usize = 4;

    /// Reads a path. The slashes at its ends are optional.
    pub fn parse(text: &str) -> Option<Path> {
        Path::default().join(text)
    }

    /// Appends a relative path.
    pub fn join(self, text: &str) -> Option<Path> {
        segments(text).try_fold(self, |path, id| path.child(id.parse().ok()?))
    }

    /// Appends one id. A resource instance has no children.
    pub fn child(mut self, id: u16) -> Option<Path> {
        *self.ids.get_mut(usize::from(self.depth))? = id;
        self.depth += 1;
        Some(self)
    }

    /// Returns the first `depth` ids, or `None` if the path has fewer.
    pub fn prefix(self, depth: usize) -> Option<Path> {
        self.ids().get(..depth)?.iter().try_fold(Path::default(), |path, id| path.child(*id))
    }

    /// The ids, starting with that of the object.
    pub fn ids(&self) -> &[u16] {
        self.ids.get(..self.depth()).unwrap_or_default()
    }

    /// The number of ids.
    pub fn depth(self) -> usize {
        self.depth.into()
    }

    /// Whether the path names a resource or a resource instance. Only these have values.
    pub fn has_value(self) -> bool {
        self.depth >= 3
    }
}

impl fmt::Display for Path {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        if self.depth == 0 {
            return f.write_str("/");
        }
        self.ids().iter().try_for_each(|id| write!(f, "/{id}"))
    }
}

/// Returns the non-empty parts between the slashes.
pub fn segments(text: &str) -> impl Iterator<Item = &str> {
    text.split('/').filter(|segment| !segment.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_has_up_to_four_ids_of_16_bits() {
        for (text, read) in [("", "/"), ("3/0/", "/3/0"), ("/65535/0/7/1", "/65535/0/7/1")] {
            assert_eq!(Path::parse(text).unwrap().to_string(), read);
        }
        for text in ["/65536", "/-1", "/3/a", "/1/2/3/4/5"] {
            assert_eq!(Path::parse(text), None, "{text}");
        }
    }
}
