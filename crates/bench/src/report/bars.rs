//! Bar charts as SVG. Each metric has a group with a bar for each broker, relative to the longest of the group. A thin line shows
//! the range.

use super::markup::{COLOURS, heading, key, line, svg, text};
use crate::results::Results;
use crate::series::short;

const LABEL: f64 = 500.0;
const WIDTH: f64 = 420.0;
const BAR: f64 = 16.0;

/// Draws the chart. Returns `None` if none of the metrics was measured.
pub(super) fn draw(title: &str, results: &Results, metrics: &[&str]) -> Option<String> {
    let (mut body, mut y) = (String::new(), 70.0);
    for load in results.loads() {
        for metric in load.metrics.iter().filter(|metric| metrics.contains(&metric.metric)) {
            let bar = |(broker, colour)| {
                let series = results.series(load.name, broker, metric.metric);
                Some((series.median()?, series.range()?, colour))
            };
            let bars: Vec<_> = results.names().zip(COLOURS).filter_map(bar).collect();
            let longest = bars.iter().map(|(_, (_, high), _)| *high).fold(0.0, f64::max);
            if longest <= 0.0 {
                continue;
            }
            let x = |value: f64| LABEL + value.max(0.0) / longest * WIDTH;
            body += &text(LABEL - 8.0, y + 4.0, "end", &format!("{}, {}", load.about, metric.words));
            for (median, (low, high), colour) in bars {
                body += &line(&[(LABEL, y), (x(median), y)], colour, BAR - 3.0);
                body += &line(&[(x(low), y), (x(high), y)], "#222", 1.0);
                body += &text(x(high) + 6.0, y + 4.0, "start", &short(median));
                y += BAR;
            }
            y += 10.0;
        }
    }
    let mut head = heading(20.0, title);
    for (at, (broker, colour)) in results.names().zip(COLOURS).enumerate() {
        head += &key(20.0 + at as f64 * 110.0, 42.0, colour, broker);
    }
    (!body.is_empty()).then(|| svg(LABEL + WIDTH + 70.0, y, &(head + &body)))
}
