//! The time of a point. InfluxDB keeps one point for each series and time, so equal times lose data without an error.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicI64, AtomicU64};
use std::time::UNIX_EPOCH;

use rules::Value;

use crate::form::Params;

/// The placeholders for the node's own timestamps. They are milliseconds with any `precision`, so messages may share a value.
const NODE_TIMES: [&str; 2] = ["${timestamp}", "${publish_received_at}"];
/// Timestamps of points normally only grow. They follow the system clock if it is set back by more nanoseconds than this.
const STEP_BACK_MAX: i64 = 1_000_000_000;

/// The latest result of [`unique_now_ns`]. It is global, because several actions may write to the same series.
static LAST: AtomicI64 = AtomicI64::new(0);

pub(super) struct TimestampConverter {
    /// Nanoseconds in one unit of the precision.
    unit: i64,
    /// A counter that fills the digits below the precision. It starts at a random value, to avoid collisions with other
    /// nodes.
    counter: Option<AtomicU64>,
}

impl TimestampConverter {
    pub fn new(params: &Params, resource: &Params) -> Result<TimestampConverter, String> {
        let template = params.text("timestamp").trim();
        let is_node_time = NODE_TIMES.contains(&template);
        let unit = match resource.text("precision") {
            _ if is_node_time => 1_000_000,
            "ns" => 1,
            "us" | "u" => 1_000,
            "s" => 1_000_000_000,
            "m" => 60_000_000_000,
            "h" => 3_600_000_000_000,
            _ => 1_000_000,
        };
        let keeps_all = match (params.text("equal_times"), template) {
            (_, "") => false,
            ("keep_all", _) if unit == 1 => {
                return Err("equal_times: keep_all needs a precision above ns".into());
            }
            ("auto", _) => is_node_time,
            (mode, _) => mode == "keep_all",
        };
        let start = u64::from_ne_bytes(platform::random::bytes()) / 2;
        Ok(TimestampConverter { unit, counter: keeps_all.then(|| start.into()) })
    }

    /// Converts the value of the parameter `timestamp` to nanoseconds since 1970.
    pub fn nanoseconds(&self, value: &Value<'_>) -> Result<i64, &'static str> {
        let (units, rest) = match value {
            Value::Missing | Value::Null => return Ok(unique_now_ns()),
            Value::Text(text) if text.is_empty() => return Ok(unique_now_ns()),
            Value::Float(it) if it.fract() != 0.0 => (*it as i64, (it.fract() * self.unit as f64) as i64),
            _ => (to_integer(value).ok_or("the value is no number")?, self.next_sub_precision_offset()),
        };
        let time = units.checked_mul(self.unit).and_then(|time| time.checked_add(rest));
        time.ok_or("the time is not between the years 1678 and 2261; check the precision of the resource")
    }

    fn next_sub_precision_offset(&self) -> i64 {
        self.counter.as_ref().map_or(0, |counter| (counter.fetch_add(1, Relaxed) % self.unit as u64) as i64)
    }
}

/// Returns the current time in nanoseconds. Each call returns a different value, even if the clock is coarse.
fn unique_now_ns() -> i64 {
    let clock = UNIX_EPOCH.elapsed().unwrap_or_default().as_nanos() as i64;
    let next = |last: i64| if (0..STEP_BACK_MAX).contains(&(last - clock)) { last + 1 } else { clock };
    next(LAST.update(Relaxed, Relaxed, next))
}

/// Converts an integer, a numeric text or a float without a fraction to an integer.
pub(super) fn to_integer<T: TryFrom<i128>>(value: &Value<'_>) -> Option<T> {
    let number = match value {
        Value::Int(it) | Value::Date(it) => i128::from(*it),
        Value::Float(it) if it.fract() == 0.0 => *it as i128,
        Value::Text(_) | Value::BigInt(_) => str::from_utf8(&value.to_text()).ok()?.trim().parse().ok()?,
        _ => return None,
    };
    number.try_into().ok()
}
