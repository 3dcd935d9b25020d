//! The errors of evaluating a rule, and the limits that abort an evaluation.

use std::fmt;

/// Maximum nesting of arrays and objects. It bounds every recursion over a value.
pub(crate) const DEPTH_MAX: usize = 128;
/// Maximum number of steps in one evaluation of a rule: operators, visited elements, and moves of a regular expression.
pub(crate) const STEPS_MAX: usize = 10_000_000;
/// Maximum total size in bytes of all values that one evaluation of a rule reads or creates.
pub(crate) const BYTES_MAX: usize = 64 << 20;
/// The step and byte limits grow by this number for each byte of the payload, so that a rule can forward any message.
pub(crate) const PAYLOAD_FACTOR: usize = 8;

/// An error while a rule runs. The rule has no result for that event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fault(Box<str>);

impl Fault {
    #[cold]
    pub(crate) fn new(cause: impl Into<Box<str>>) -> Fault {
        Fault(cause.into())
    }

    /// Puts the name of a clause or function before the cause.
    #[cold]
    pub(crate) fn prefixed_with(self, place: &str) -> Fault {
        Fault::new(format!("{place}: {self}"))
    }

    #[cold]
    pub(crate) fn too_deep() -> Fault {
        Fault::new(format!("a value is nested deeper than {DEPTH_MAX} levels"))
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Fault {}

/// The steps and bytes that one evaluation of a rule may still use. Freed memory is not credited, so the bytes also limit
/// copying time.
pub(crate) struct Budget {
    steps: usize,
    bytes: usize,
    /// The values that decoders have left without their name, content or time, until the host has counted them.
    pub(crate) unknown_values: u64,
}

impl Budget {
    pub(crate) fn new(payload_bytes: usize) -> Budget {
        let extra = payload_bytes * PAYLOAD_FACTOR;
        Budget { steps: STEPS_MAX + extra, bytes: BYTES_MAX + extra, unknown_values: 0 }
    }

    /// A page shows many payloads, so each gets only what its size asks for.
    pub(crate) fn for_view(payload_bytes: usize) -> Budget {
        let bytes = (1 << 20) + (1_024 * payload_bytes).min(BYTES_MAX);
        Budget { steps: 20_000 + 32 * payload_bytes, bytes, unknown_values: 0 }
    }

    /// Any client can send a birth of Sparkplug, which is unpacked without a rule.
    pub(crate) fn for_birth(payload_bytes: usize) -> Budget {
        Budget { bytes: (200 * payload_bytes).min(BYTES_MAX), ..Budget::new(0) }
    }

    #[inline]
    pub(crate) fn spend_steps(&mut self, steps: usize) -> Result<(), Fault> {
        self.steps = self.steps.checked_sub(steps).ok_or_else(|| Fault::new("the limit of steps is exceeded"))?;
        Ok(())
    }

    #[inline]
    pub(crate) fn spend_bytes(&mut self, bytes: usize) -> Result<(), Fault> {
        self.check_bytes(bytes)?;
        self.bytes -= bytes;
        Ok(())
    }

    /// Fails if a value of this size would exceed the budget. Call it before the value is allocated.
    #[inline]
    pub(crate) fn check_bytes(&self, bytes: usize) -> Result<(), Fault> {
        if bytes > self.bytes { Err(Fault::new("the limit of memory is exceeded")) } else { Ok(()) }
    }

    pub(crate) fn bytes_left(&self) -> usize {
        self.bytes
    }
}
