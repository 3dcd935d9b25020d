//! A metric with its values, and the text that Prometheus reads. The names are those of the plugin `emqx_prometheus` of 4.4.

use std::borrow::Cow;
use std::fmt::Write;

/// A metric with its present values.
#[derive(Debug, Clone, PartialEq)]
pub struct Metric {
    /// The name with dots, `messages.received`.
    pub name: Cow<'static, str>,
    pub kind: Kind,
    /// One or more full sentences.
    pub help: Cow<'static, str>,
    pub values: Values,
}

/// Kind of a metric. It decides where else the metric is shown.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// A number that only grows: also in `GET /metrics` of the REST API and in `$SYS/brokers/NODE/metrics/`.
    Counter,
    /// A number that also falls: also in `GET /stats` of the REST API and in `$SYS/brokers/NODE/stats/`.
    Stat,
    /// A number that also falls, for Prometheus only.
    Gauge,
    /// For Prometheus only.
    Histogram,
}

/// The values of a metric.
#[derive(Debug, Clone, PartialEq)]
pub enum Values {
    One(f64),
    /// A value for each word of an enum, and the name of the label that has the word.
    Labelled(&'static str, Vec<(&'static str, f64)>),
    /// Number of observations up to each bound and above the last one, and the sum of all.
    Histogram {
        bounds: &'static [f64],
        counts: Vec<u64>,
        sum: f64,
    },
}

impl Metric {
    pub fn new(
        name: impl Into<Cow<'static, str>>,
        kind: Kind,
        help: impl Into<Cow<'static, str>>,
        values: Values,
    ) -> Metric {
        Metric { name: name.into(), kind, help: help.into(), values }
    }

    /// The name for Prometheus, `emqx_messages_received`.
    pub fn prometheus_name(&self) -> String {
        match &*self.name {
            // 4.4 calls only this one by a shorter name.
            "packets.connect.received" => "emqx_packets_connect".into(),
            name => format!("emqx_{}", name.replace('.', "_")),
        }
    }

    /// The type for Prometheus.
    pub fn prometheus_type(&self) -> &'static str {
        match self.kind {
            Kind::Counter => "counter",
            Kind::Stat | Kind::Gauge => "gauge",
            Kind::Histogram => "histogram",
        }
    }

    fn write_to(&self, out: &mut String) {
        if matches!(&self.values, Values::Labelled(_, values) if values.is_empty()) {
            return;
        }
        let name = self.prometheus_name();
        let _ = writeln!(out, "# TYPE {name} {}\n# HELP {name} {}", self.prometheus_type(), self.help);
        match &self.values {
            Values::One(value) => drop(writeln!(out, "{name} {value}")),
            Values::Labelled(label, values) => {
                for (word, value) in values {
                    let _ = writeln!(out, "{name}{{{label}=\"{word}\"}} {value}");
                }
            }
            Values::Histogram { bounds, counts, sum } => {
                let mut total = 0;
                let bounds = bounds.iter().map(f64::to_string).chain(["+Inf".into()]);
                for (bound, count) in bounds.zip(counts) {
                    total += count;
                    let _ = writeln!(out, "{name}_bucket{{le=\"{bound}\"}} {total}");
                }
                let _ = writeln!(out, "{name}_sum {sum}\n{name}_count {total}");
            }
        }
    }
}

/// The text format of Prometheus. As in 4.4 an empty line ends it.
pub fn exposition(metrics: &[Metric]) -> String {
    let mut out = String::with_capacity(metrics.len() * 160);
    metrics.iter().for_each(|metric| metric.write_to(&mut out));
    out.push('\n');
    out
}
