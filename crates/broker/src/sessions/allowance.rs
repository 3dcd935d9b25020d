//! The messages that a consumer may publish in spite of a shortage.

/// Number of messages that a consumer may publish during a resource shortage before it has to acknowledge a message.
pub(super) const SPARED_MAX: u8 = 32;

/// The remaining allowance of a connection that has published during a memory shortage.
pub(super) struct ShortageAllowance {
    serial: u64,
    /// Number of messages sent to the client up to its last PUBLISH. The next field is the number that it may still publish.
    sent: u64,
    left: u64,
}

impl ShortageAllowance {
    /// The allowance of the connection `serial`, to which `sent` messages have been sent.
    pub(super) fn new(serial: u64, sent: u64) -> ShortageAllowance {
        ShortageAllowance { serial, sent, left: SPARED_MAX.into() }
    }

    /// Counts a PUBLISH. Returns false if the allowance is used up.
    pub(super) fn take(&mut self, serial: u64, sent: u64) -> bool {
        let most = SPARED_MAX.into();
        let left = if self.serial == serial { (self.left + sent.saturating_sub(self.sent)).min(most) } else { most };
        *self = ShortageAllowance { serial, sent, left: left.saturating_sub(1) };
        left > 0
    }
}
