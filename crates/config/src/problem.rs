//! Errors in a configuration, each with its origin, and the text that shows all of them.

use std::fmt;

/// The source that has set a value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Origin {
    /// A line of a file.
    Line {
        /// Path of the file as it is shown.
        file: String,
        /// Number of the line, from 1.
        line: u32,
    },
    /// An environment variable.
    Variable(String),
    /// The cluster-wide values.
    Cluster,
    /// A default of a [`FrontEnd`](crate::FrontEnd), or one of a set that counts only together.
    Default,
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Origin::Line { file, line } => write!(f, "{file} line {line}"),
            Origin::Variable(name) => write!(f, "environment {name}"),
            Origin::Cluster => f.write_str("value of the cluster"),
            Origin::Default => f.write_str("default value"),
        }
    }
}

/// The loading phase that found a problem. Messages use the phase names that users know from EMQ X.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Phase {
    /// The file is one of EMQX 5. Its other problems are not reported.
    Foreign,
    /// A file could not be split into settings.
    Parsing,
    /// `$(key)` could not be replaced.
    Substitution,
    /// A key is unknown, or a value has the wrong type.
    Datatypes,
    /// A value is out of range.
    Validation,
    /// Several values contradict each other.
    Translation,
}

impl Phase {
    fn word(self) -> Option<&'static str> {
        match self {
            Phase::Foreign | Phase::Parsing => None,
            Phase::Substitution => Some("rhs_subst"),
            Phase::Datatypes => Some("transform_datatypes"),
            Phase::Validation => Some("validation"),
            Phase::Translation => Some("apply_translations"),
        }
    }
}

/// An error in the configuration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Problem {
    /// Origin of the wrong value, if there is one.
    pub origin: Option<Origin>,
    /// Key of the wrong value, if there is one.
    pub key: Option<String>,
    /// Description, sometimes of several lines.
    pub text: String,
    pub(crate) phase: Phase,
}

impl Problem {
    /// Returns a problem that a [`FrontEnd`](crate::FrontEnd) has found.
    pub fn new(origin: Option<Origin>, key: Option<String>, text: String) -> Problem {
        Problem { origin, key, text, phase: Phase::Parsing }
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(origin) = &self.origin {
            write!(f, "{origin}: ")?;
        }
        if let Some(key) = &self.key
            && !self.text.contains(key.as_str())
        {
            write!(f, "{key}: ")?;
        }
        f.write_str(&self.text)
    }
}

/// All errors in a configuration, in the order in which they were found; at least one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Problems(pub Vec<Problem>);

impl fmt::Display for Problems {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let [problem] = self.0.as_slice()
            && problem.phase == Phase::Foreign
        {
            return write!(f, "{problem}");
        }
        for problem in &self.0 {
            writeln!(f, "{problem}")?;
        }
        let earliest = self.0.iter().map(|problem| problem.phase).min();
        match earliest.and_then(Phase::word) {
            Some(word) => write!(f, "Error generating configuration in phase {word}"),
            None => f.write_str("Error reading the configuration"),
        }
    }
}

impl std::error::Error for Problems {}
