//! The values of a figure in several rounds: their median, and how certain it is.

use std::fmt;

/// A ratio is settled once its [`Series::spread`] is below this.
pub(crate) const SPREAD_MAX: f64 = 0.15;
/// Fewer rounds have no spread.
pub(crate) const ROUNDS_MIN: usize = 3;
/// The probability with which the true median may lie on each side of its confidence interval.
const TAIL: f64 = 0.05;

/// One value for each round, from the first round on.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Series(pub Vec<f64>);

impl Series {
    fn sorted(&self) -> Vec<f64> {
        let mut sorted = self.0.clone();
        sorted.sort_by(f64::total_cmp);
        sorted
    }

    pub fn median(&self) -> Option<f64> {
        let (sorted, count) = (self.sorted(), self.0.len());
        (count > 0).then(|| (sorted[(count - 1) / 2] + sorted[count / 2]) / 2.0)
    }

    /// Returns the lowest and the highest value.
    pub fn range(&self) -> Option<(f64, f64)> {
        let sorted = self.sorted();
        Some((*sorted.first()?, *sorted.last()?))
    }

    /// Returns the width of the median's 90 % confidence interval, relative to the median. The interval is that of the sign
    /// test, which assumes no distribution. It is the whole range up to seven rounds, and less certain below five.
    pub fn spread(&self) -> Option<f64> {
        let (sorted, count) = (self.sorted(), self.0.len());
        let median = self.median().filter(|_| count >= ROUNDS_MIN)?;
        // The number of values below the true median is binomial. Logarithms avoid an underflow with many rounds.
        let mut log_chance = count as f64 * 0.5f64.ln();
        let mut tail = log_chance.exp();
        let is_outside = |&below: &usize| {
            log_chance += ((count - below + 1) as f64 / below as f64).ln();
            tail += log_chance.exp();
            tail <= TAIL
        };
        let outside = (1..count / 2).take_while(is_outside).count();
        Some((sorted[count - 1 - outside] - sorted[outside]) / median.abs())
    }

    /// True if there are values, and their median is still uncertain.
    pub fn is_unsettled(&self) -> bool {
        !self.0.is_empty() && !self.spread().is_some_and(|spread| spread < SPREAD_MAX)
    }

    /// Returns the ratios to another series in the rounds that both have.
    pub fn over(&self, other: &Series) -> Series {
        Series(self.0.iter().zip(&other.0).filter(|(a, b)| **a >= 0.0 && **b > 0.0).map(|(a, b)| a / b).collect())
    }

    /// Returns the sums with another series in the rounds that both have.
    pub fn plus(&self, other: &Series) -> Series {
        Series(self.0.iter().zip(&other.0).map(|(a, b)| a + b).collect())
    }

    pub fn map(&self, change: impl Fn(f64) -> f64) -> Series {
        Series(self.0.iter().copied().map(change).collect())
    }

    /// Formats the median with its spread and the number of rounds. A dagger marks an unsettled one.
    pub fn with_spread(&self) -> String {
        let Some(median) = self.median() else { return "–".to_owned() };
        // Rounding up could show the limit for a settled ratio.
        let spread = self.spread().map(|spread| format!("{} %, ", (spread * 100.0).floor())).unwrap_or_default();
        let mark = if self.is_unsettled() { " †" } else { "" };
        format!("{}{mark} ({spread}n={})", short(median), self.0.len())
    }
}

/// Shows the median and the range.
impl fmt::Display for Series {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.median().zip(self.range()) {
            Some((median, (low, high))) if low < high => {
                write!(f, "{} ({}–{})", short(median), short(low), short(high))
            }
            Some((median, _)) => f.write_str(&short(median)),
            None => f.write_str("–"),
        }
    }
}

/// Returns the median of some values, or NaN if there are none.
pub(crate) fn median(values: impl IntoIterator<Item = f64>) -> f64 {
    Series(Vec::from_iter(values)).median().unwrap_or(f64::NAN)
}

/// Formats a number with three significant digits.
pub(crate) fn short(value: f64) -> String {
    match value.abs() {
        v if v >= 9_999_500.0 => format!("{:.1} M", value / 1e6),
        v if v >= 999_500.0 => format!("{:.2} M", value / 1e6),
        v if v >= 99_950.0 => format!("{:.0} k", value / 1e3),
        v if v >= 9_995.0 => format!("{:.1} k", value / 1e3),
        v if v >= 100.0 => format!("{value:.0}"),
        v if v >= 10.0 => format!("{value:.1}"),
        _ => format!("{value:.2}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_series_shows_its_median_and_range() {
        assert_eq!(Series(vec![3.0, 1.0, 2.0]).to_string(), "2.00 (1.00–3.00)");
        assert_eq!(Series(vec![4.0, 1.0]).to_string(), "2.50 (1.00–4.00)");
        assert_eq!(Series::default().to_string(), "–");
    }

    #[test]
    fn the_confidence_interval_has_the_ranks_of_the_sign_test() {
        for (count, low, high) in [(3, 1, 3), (7, 1, 7), (8, 2, 7), (11, 3, 9), (20, 6, 15), (100, 42, 59)] {
            let ranks = Series((1..=count).map(f64::from).collect());
            assert_eq!(ranks.spread(), Some(f64::from(high - low) / ranks.median().unwrap()), "{count}");
        }
    }

    #[test]
    fn an_outlier_or_too_few_rounds_leave_a_ratio_unsettled() {
        assert_eq!(Series(vec![2.0; 2]).with_spread(), "2.00 † (n=2)");
        let mut ratio = Series(vec![3.0, 2.0, 2.0, 2.0, 2.0, 2.0, 2.0]);
        assert_eq!(ratio.with_spread(), "2.00 † (50 %, n=7)");
        ratio.0.push(2.25);
        assert_eq!(ratio.with_spread(), "2.00 (12 %, n=8)");
    }

    #[test]
    fn ratios_compare_values_of_the_same_round() {
        let slow_then_fast = Series(vec![1.0, 10.0, 2.0]);
        assert_eq!(slow_then_fast.over(&Series(vec![2.0, 20.0, 8.0])).0, [0.5, 0.5, 0.25]);
        assert_eq!(slow_then_fast.over(&Series(vec![4.0, 4.0])).0, [0.25, 2.5]);
        assert!(slow_then_fast.over(&Series::default()).0.is_empty());
    }

    #[test]
    fn numbers_have_three_significant_digits() {
        let said: Vec<String> = [0.5, 12.34, 734.2, 9_600.0, 84_321.0, 1_663_000.0].map(short).to_vec();
        assert_eq!(said, ["0.50", "12.3", "734", "9600", "84.3 k", "1.66 M"]);
    }
}
