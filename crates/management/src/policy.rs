//! The treatment of an entry that exists, or is missing. Each way in chooses one for its writes (decisions/management.md#one-writer-for-each-kind-of-entry).

use crate::{Code, Refusal, Result};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Policy {
    /// Refuses an entry that exists.
    Add,
    /// Refuses an entry that is missing.
    Change,
    /// Adds or changes the entry.
    Replace,
    /// Keeps an entry that exists.
    AddIfMissing,
    /// The same for a file of the configuration. Any write of an operator wins, also one that this node has not heard of yet.
    Bootstrap,
}

impl Policy {
    /// Returns false if the entry is kept as it is. `kind` and `name` are its words in a refusal.
    pub fn admits(self, exists: bool, kind: &str, name: &str) -> Result<bool> {
        match (self, exists) {
            (Policy::Add, true) => {
                Err(Refusal::new(Code::BadParameter, "existed", format!("there is a {kind} {name} already")))
            }
            (Policy::Change, false) => {
                Err(Refusal::new(Code::BadParameter, "noexisted", format!("there is no {kind} {name}")))
            }
            (Policy::AddIfMissing | Policy::Bootstrap, true) => Ok(false),
            _ => Ok(true),
        }
    }
}
