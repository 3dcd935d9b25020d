//! The time, passed in by the driver: the machines have no clock of their own.

/// A reading of both clocks of the host.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Now {
    /// Milliseconds of a monotonic clock. All deadlines use it.
    pub at: u64,
    /// Milliseconds since 1970 by the wall clock, which may jump. Only stamps use it.
    pub unix: u64,
}

impl Now {
    /// Combines both readings, in milliseconds.
    pub fn new(at: u64, unix: u64) -> Self {
        Self { at, unix }
    }
}

/// The earlier of two optional deadlines.
#[inline]
pub fn earlier<T: Ord>(a: Option<T>, b: Option<T>) -> Option<T> {
    match (a, b) {
        (Some(a), Some(b)) => Some(a.min(b)),
        (a, None) => a,
        (None, b) => b,
    }
}
