//! The ACL under which a session was last admitted. A stricter default refuses its client, and destroys nothing
//! (decisions/access.md#a-stricter-default-destroys-nothing).

use config::Zone;
use serde::{Deserialize, Serialize};

/// The answer that the ACL had for topics without a rule. The order of the variants is a stored format.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Approval {
    /// Release 0.6 or another broker has admitted the client, by other defaults.
    #[default]
    Unknown,
    /// Such topics were allowed.
    Open,
    /// Only rules allowed.
    Closed,
}

impl Approval {
    /// True if a default may be the cause of a denial to a session with this approval, whose client would get `present` now.
    pub fn predates(self, present: Approval, zone: &Zone) -> bool {
        self == Approval::Unknown
            || ((self, present) == (Approval::Open, Approval::Closed) && zone.acl_nomatch.is_none())
    }
}
