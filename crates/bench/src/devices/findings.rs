//! The broken promises that a check has found.

use std::collections::BTreeMap;
use std::fmt;

const EXAMPLES_MAX: usize = 5;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Rule {
    SessionLost,
    MessageLost,
    Qos2Duplicate,
    Reordered,
    NoMatchingFilter,
    WrongQos,
    Corrupt,
    RecordIdReused,
    WrongPresence,
    NoProgress,
}

/// The number of cases for each rule, with the first examples.
#[derive(Clone, Default)]
pub(crate) struct Findings(pub BTreeMap<Rule, (usize, Vec<String>)>);

impl Findings {
    pub fn add(&mut self, rule: Rule, example: impl FnOnce() -> String) {
        let (count, examples) = self.0.entry(rule).or_default();
        *count += 1;
        examples.extend((*count <= EXAMPLES_MAX).then(example));
    }

    /// Adds something that should have happened by now.
    pub fn stall(&mut self, example: impl FnOnce() -> String) {
        self.add(Rule::NoProgress, example);
    }

    pub fn merge(&mut self, other: Findings) {
        for (rule, (more, further)) in other.0 {
            let (count, examples) = self.0.entry(rule).or_default();
            *count += more;
            examples.extend(further.into_iter().take(EXAMPLES_MAX - examples.len()));
        }
    }

    pub fn count(&self, rule: Rule) -> usize {
        self.0.get(&rule).map_or(0, |(count, _)| *count)
    }

    pub fn total(&self) -> usize {
        self.0.values().map(|(count, _)| count).sum()
    }
}

/// One line for each rule.
impl fmt::Display for Findings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let lines = self.0.iter().map(|(rule, (count, some))| format!("{rule:?}, {count} times: {}", some.join("; ")));
        f.write_str(&Vec::from_iter(lines).join("\n"))
    }
}
