//! Durations, sizes and rates as EMQX 5 writes them, and as our settings take them.

use std::time::Duration;

/// Our settings take no number that begins with 0, except for a fraction.
pub(crate) const ZERO_DURATION: &str = "0.0s";

/// The value for `disabled` or `infinity` in settings that have no such word.
pub(crate) const NEVER: &str = "1000d";

/// Parses a duration. A number without a unit counts in `unit`.
pub fn parse_duration(text: &str, unit: Duration) -> Option<Duration> {
    if let Ok(count) = text.parse::<u64>() {
        return Some(Duration::from_millis(count.saturating_mul(unit.as_millis() as u64).min(u64::MAX / 1_000_000)));
    }
    let rest = text.trim_start_matches('0');
    let lacks_number = rest.len() < text.len() && rest.starts_with(|it: char| it.is_ascii_alphabetic());
    config::value::duration(&format!("{}{rest}", if lacks_number { "0.0" } else { "" })).ok()
}

/// Returns a duration in its largest whole unit, as a value for our settings.
pub fn duration_text(duration: Duration) -> String {
    let ms = duration.as_millis();
    let units = [("d", 86_400_000), ("h", 3_600_000), ("m", 60_000), ("s", 1_000)];
    let (unit, size) = units.into_iter().find(|(_, size)| ms.is_multiple_of(*size)).unwrap_or(("ms", 1));
    if ms == 0 { ZERO_DURATION.to_owned() } else { format!("{}{unit}", ms / size) }
}

pub fn parse_bytes(text: &str) -> Option<u64> {
    let text = text.trim();
    config::value::byte_size(text).ok().or_else(|| text.strip_suffix(['b', 'B'])?.parse().ok())
}

/// Returns a size in its largest whole unit.
pub fn bytes_text(bytes: u64) -> String {
    let units = [("GB", 1 << 30), ("MB", 1 << 20), ("KB", 1 << 10)];
    let whole = units.into_iter().find(|(_, size)| bytes > 0 && bytes.is_multiple_of(*size));
    whole.map_or_else(|| bytes.to_string(), |(unit, size)| format!("{}{unit}", bytes / size))
}

/// Parses `1000`, `1000/s` or `10MB/5m` into the amount and its period.
pub(crate) fn parse_rate(text: &str) -> Option<(u64, Duration)> {
    let (amount, period) = text.trim().split_once('/').unwrap_or((text, "s"));
    let count = if period.starts_with(|it: char| it.is_ascii_digit()) { "" } else { "1" };
    let period = config::value::duration(&format!("{count}{period}")).ok()?;
    Some((parse_bytes(amount)?, period)).filter(|(amount, period)| *amount > 0 && !period.is_zero())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn units_are_read_and_written() {
        let duration = |text| parse_duration(text, Duration::from_millis(1)).map(duration_text);
        for (text, ours) in
            [("300s", "5m"), ("0s", "0.0s"), ("0", "0.0s"), ("1500", "1500ms"), ("0.5h", "30m"), ("1h30m", "90m")]
        {
            assert_eq!(duration(text).as_deref(), Some(ours), "{text}");
        }
        assert_eq!([duration("s"), duration("5x"), duration("-1"), duration("")], [None, None, None, None]);
        assert_eq!(
            ["1024KB", "10b", "0", "3gb"].map(|it| bytes_text(parse_bytes(it).unwrap())),
            ["1MB", "10", "0", "3GB"]
        );
        assert_eq!(parse_rate("1KB/10s"), Some((1024, Duration::from_secs(10))));
        assert_eq!([parse_rate("5"), parse_rate("5/s")], [Some((5, Duration::from_secs(1))); 2]);
        assert_eq!([parse_rate("0/s"), parse_rate("5/")], [None, None]);
    }
}
