//! The Gregorian calendar. Rules calculate with any year, which the libraries for dates do not.

/// Returns the days from 1970 to a date. The formula starts each year in March, so that the leap day comes last.
pub fn days_since_epoch([year, month, day]: [i128; 3]) -> i128 {
    let (year, month) = if month < 3 { (year - 1, month + 9) } else { (year, month - 3) };
    let leap_days = year.div_euclid(4) - year.div_euclid(100) + year.div_euclid(400);
    year * 365 + leap_days + (153 * month + 2) / 5 + day - 719_469
}

/// Returns year, month and day. This is the inverse of `days_since_epoch`.
pub fn date_from_epoch_days(days: i128) -> [i128; 3] {
    // 400 years have 146,097 days, so the estimate is right or one year late.
    let estimate = 1970 + (days * 400).div_euclid(146_097);
    let year = estimate - i128::from(days < days_since_epoch([estimate, 3, 1]));
    let day_of_year = days - days_since_epoch([year, 3, 1]);
    let month = (5 * day_of_year + 2) / 153;
    let day = day_of_year - (153 * month + 2) / 5 + 1;
    if month < 10 { [year, month + 3, day] } else { [year + 1, month - 9, day] }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_and_days_correspond() {
        for (date, days) in [([1970, 1, 1], 0), ([1969, 12, 31], -1), ([2000, 2, 29], 11_016), ([2100, 3, 1], 47_541)] {
            assert_eq!((days_since_epoch(date), date_from_epoch_days(days)), (days, date));
        }
    }
}
