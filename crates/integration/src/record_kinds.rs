//! The kinds of the records in which the cluster stores rules and resources.

use node::RecordKind;

pub const RULES: RecordKind = RecordKind("rule");
pub const RESOURCES: RecordKind = RecordKind("resource");
