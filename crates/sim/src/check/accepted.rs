//! An absent consumer or a dead host makes no node refuse a publisher.

use crate::oracle::Oracle;

/// A node has answered a PUBLISH with an error. No run is short of memory or has quotas, so there is no reason for that.
pub fn refused(oracle: &mut Oracle, message: u64) {
    oracle.violate("live", format!("message {message} {:?} was refused", oracle.messages.get(&message)));
}
