//! A row of the final table: its ratio, and whether it meets its goal.

use std::fmt;

use crate::series::Series;

pub(super) const HEAD: &str = "| row | ours | against | peer or floor | ratio | goal |\n|---|---|---|---|---|---|";

/// One figure of both builds.
pub(super) struct Row {
    title: String,
    ours: Series,
    against: Series,
    /// The name and the values of the ratio's divisor. Without it the divisor is `against`.
    reference: Option<(&'static str, Series)>,
    goal: Option<Goal>,
}

/// A limit for the median of the rounds.
#[derive(Clone, Copy)]
pub(super) enum Goal {
    RatioMax(f64),
    RatioMin(f64),
    /// A limit for our own figure, in the unit of the row.
    ValueMax(f64),
}

impl Row {
    pub fn new(title: &str, ours: Series, against: Series) -> Row {
        Row { title: title.to_owned(), ours, against, reference: None, goal: None }
    }

    pub fn beside(self, name: &'static str, values: Series) -> Row {
        Row { reference: Some((name, values)), ..self }
    }

    pub fn with_goal(self, goal: Goal) -> Row {
        Row { goal: Some(goal), ..self }
    }

    fn ratio(&self) -> Series {
        self.ours.over(self.reference.as_ref().map_or(&self.against, |(_, values)| values))
    }

    fn verdict(&self, goal: Goal) -> String {
        let (limit, is_met) = match goal {
            Goal::RatioMax(max) => (format!("≤ {max} ×"), self.ratio().median().map(|ratio| ratio <= max)),
            Goal::RatioMin(min) => (format!("≥ {min} ×"), self.ratio().median().map(|ratio| ratio >= min)),
            Goal::ValueMax(max) => (format!("≤ {max}"), self.ours.median().map(|value| value <= max)),
        };
        match is_met {
            Some(true) => limit + ": met",
            Some(false) => limit + ": missed",
            None => limit + ": not measured",
        }
    }
}

impl fmt::Display for Row {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Row { title, ours, against, .. } = self;
        let reference = self.reference.as_ref().map(|(name, values)| format!("{name}: {values}")).unwrap_or_default();
        let goal = self.goal.map(|goal| self.verdict(goal)).unwrap_or_default();
        write!(f, "| {title} | {ours} | {against} | {reference} | {} | {goal} |", self.ratio())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row() -> Row {
        Row::new("CPU", Series(vec![6.0]), Series(vec![12.0]))
    }

    #[test]
    fn the_ratio_is_to_the_peer_or_else_to_the_other_build() {
        assert_eq!(row().beside("peer", Series(vec![2.0])).ratio().0, [3.0]);
        assert_eq!(row().ratio().0, [0.5]);
    }

    #[test]
    fn a_missing_peer_leaves_the_ratio_empty() {
        let row = row().beside("peer", Series::default()).with_goal(Goal::RatioMax(1.0));
        assert_eq!(row.to_string(), "| CPU | 6.00 | 12.0 | peer: – | – | ≤ 1 ×: not measured |");
    }

    #[test]
    fn a_goal_includes_its_limit() {
        for (goal, verdict) in [
            (Goal::RatioMax(0.5), "≤ 0.5 ×: met"),
            (Goal::RatioMax(0.4), "≤ 0.4 ×: missed"),
            (Goal::RatioMin(0.5), "≥ 0.5 ×: met"),
            (Goal::RatioMin(0.6), "≥ 0.6 ×: missed"),
            (Goal::ValueMax(6.0), "≤ 6: met"),
            (Goal::ValueMax(5.0), "≤ 5: missed"),
        ] {
            assert_eq!(row().verdict(goal), verdict);
        }
    }
}
