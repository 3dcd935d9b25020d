use super::*;

/// 2027-01-08T12:00:00Z.
const NOON: u64 = 1_799_409_600;
/// Central Europe in 2027: summer time is from 28 March to 31 October, each at 01:00 UTC.
const BERLIN: Now = Now {
    unix_ms: NOON * 1_000,
    utc_offset: Some(|at| if (1_806_195_600..1_824_944_400).contains(&at) { 7_200 } else { 3_600 }),
};

#[track_caller]
fn assert_refused<T: std::fmt::Debug>(read: impl Fn(&str) -> Result<T, String>, cause: &str, texts: &[&str]) {
    for text in texts {
        let outcome = read(text);
        assert!(outcome.as_ref().is_err_and(|it| it.contains(cause)), "{text}: {outcome:?}");
    }
}

#[test]
fn an_age_is_a_sum_of_numbers_with_units() {
    for (ms, texts) in [
        (0, &["0", "0s", "0 days"][..]),
        (604_800_000, &["7d", "7D", "7 days", "7 Days", " 1w ", "1 week", "168h0m0s", "0.5f"]),
        (5_400_000, &["1h30m", "1H30M", "1h 30m", "1.5h", "90 min", "1 hour, 30 minutes", "5400s"]),
        (360_000, &["6m", "6 MIN", ".1h"]),
        (86_589_000, &["1 days, 0 hours, 3 minutes, 9 seconds"]),
        (12, &["12 ms", "12MS", "12000us", "0.012s"]),
        (31_536_000_000, &["1y", "1 year"]),
    ] {
        texts.iter().for_each(|text| assert_eq!(age(text), Ok(Duration::from_millis(ms)), "{text}"));
    }
    assert_refused(age, "minutes or months", &["6M", "6 M", "1Y6M", "1M15D", "1d6M"]);
    assert_refused(age, "months differ", &["6mo", "6 months", "1 Month"]);
    assert_refused(age, "needs a unit", &["60", "1.5"]);
    assert_refused(
        age,
        "no length of time",
        &["", "d", "-1h", "1h30", "1,5h", "1.h", "1.2.3s", "7 dayz", "1h;", "1e3s", "é"],
    );
    assert_refused(age, "too long", &["600y", &format!("{}d", "9".repeat(99))]);
}

#[test]
fn each_unit_of_a_size_is_1024_of_the_one_before() {
    for (bytes, texts) in [
        (50 << 30, &["50GB", "50 GB", "50gb", "50GiB", "50 GiB", "50Gi", "50G", "50.00G", "51200MB"][..]),
        (3 << 29, &["1.5GB", "1536M"]),
        (1 << 40, &["1TB", "1Ti"]),
        (512, &["512", "512 B", "512 bytes", "0.50K", ".5kB"]),
        (101_449_728, &["96.75M"]),
        (0, &["0", "0MB"]),
    ] {
        texts.iter().for_each(|text| assert_eq!(size(text), Ok(bytes), "{text}"));
    }
    assert_refused(size, "no size", &["", "GB", "-1GB", "1,5GB", "1,000", "1.5", "50 Gbit", "1GB2MB", "5%", "1e9"]);
    assert_refused(size, "too large", &["16384PB", &"9".repeat(99)]);
}

#[test]
fn a_time_is_a_date_a_number_or_a_distance_from_now() {
    for (seconds, texts) in [
        (
            NOON,
            &[
                "now",
                "2027-01-08T12:00:00Z",
                "2027-01-08t12:00z",
                "2027-01-08 12:00:00 UTC",
                "2027-01-08T06:30:00-05:30",
            ][..],
        ),
        (
            NOON,
            &[
                "2027-01-08T13:00:00+01:00",
                "2027-01-08T13:00:00+0100",
                "2027-01-08 13:00:00 +01",
                "2027-01-08T13:00:00 01:00",
            ],
        ),
        (NOON, &["2027-01-08 13:00:00", "2027-01-08T13:00", "2027-1-8 13:0:0"]),
        (NOON, &["1799409600", "1799409600000", "1799409600000000", "1799409600000000000"]),
        (NOON - 13 * 3_600, &["2027-01-08"]),
        (NOON - 5_400, &["-1h30m", "90 minutes ago"]),
        (NOON + 604_800, &["+1w", "in 7 days"]),
        (1_814_400_000, &["2027-07-01 02:00:00"]),
        (253_402_300_799, &["9999-12-31T23:59:59Z"]),
        (0, &["0", "-100y", "1970-01-01T00:00:00Z"]),
    ] {
        texts.iter().for_each(|text| assert_eq!(time(text, BERLIN), Ok(seconds * 1_000_000), "{text}"));
    }
    for text in ["2027-01-08T12:00:00.123456789Z", "1799409600.123456", "1799409600123456789"] {
        assert_eq!(time(text, BERLIN), Ok(NOON * 1_000_000 + 123_456), "{text}");
    }
}

#[test]
fn a_doubtful_time_is_refused() {
    let read = |text: &str| time(text, BERLIN);
    assert_refused(
        read,
        "2001 to 2286",
        &["17", "2030", "20300131", "203001311200", "20300131120000", &"9".repeat(99)],
    );
    assert_refused(read, "ambiguous", &["2h", "-6M", "2027-10-31 02:30:00"]);
    assert_refused(read, "does not exist", &["2027-03-28 02:30:00"]);
    assert_refused(read, "before 1970", &["30-01-31", "1969-12-31T23:59:59Z"]);
    assert_refused(
        read,
        "is no time",
        &["", "soon", "31.01.2030", "01/02/2030", "31-01-2030", "2027-02-29", "2027-13-01"],
    );
    let wrong =
        ["24:00Z", "8:00 PM", "12:00 CET", "12:00+1", "12:00+24:00", "12:00+é1", "12:00++1:00", "12:00 01", "12"];
    wrong.iter().for_each(|clock| assert_refused(read, "is no time", &[&format!("2027-01-08T{clock}")]));
}

#[test]
fn without_a_zone_a_date_is_one_of_utc_and_a_time_of_day_needs_its_offset() {
    let read = |text: &str| time(text, Now { utc_offset: None, ..BERLIN });
    assert_eq!(read("2027-01-08"), Ok((NOON - 12 * 3_600) * 1_000_000));
    assert_refused(read, "needs its time zone", &["2027-01-08T12:00:00", "2027-01-08 12:00"]);
}
