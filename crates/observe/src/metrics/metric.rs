//! A metric with its values, and the text that Prometheus reads. The names are those of the plugin `emqx_prometheus` of 4.4.

use std::borrow::Cow;
use std::fmt::Write;

/// A metric with its current values.
#[derive(Debug, Clone, PartialEq)]
pub struct Metric {
    /// The name with dots, such as `messages.received`.
    pub name: Cow<'static, str>,
    pub kind: Kind,
    /// The help text, in one or more full sentences.
    pub help: Cow<'static, str>,
    pub values: Values,
}

/// Kind of a metric. It decides where else the metric is shown.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// A number that only grows: also in `GET /metrics` of the REST API and in `$SYS/brokers/NODE/metrics/`.
    Counter,
    /// A number that can rise and fall: also in `GET /stats` of the REST API and in `$SYS/brokers/NODE/stats/`.
    Stat,
    /// A number that can rise and fall, for Prometheus only.
    Gauge,
    /// A histogram, for Prometheus only.
    Histogram,
}

/// The values of a metric.
#[derive(Debug, Clone, PartialEq)]
pub enum Values {
    One(f64),
    /// A metric with one label: the label's name, and a value for each of its fixed label values.
    Labelled(&'static str, Vec<(&'static str, f64)>),
    /// One time series for each set of labels, for objects that users name, such as rules.
    Series(Vec<(Labels, Values)>),
    /// The number of observations in each bucket, including one above the last bound, and the sum of all observations.
    Histogram {
        bounds: &'static [f64],
        counts: Vec<u64>,
        sum: f64,
    },
}

/// The name and the text of each label.
pub type Labels = Vec<(&'static str, String)>;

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
            // EMQ X 4.4 uses a shorter name for this metric only.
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
        if self.values.is_empty() {
            return;
        }
        let name = self.prometheus_name();
        let _ = writeln!(out, "# TYPE {name} {}\n# HELP {name} {}", self.prometheus_type(), self.help);
        self.values.write_to(&name, "", out);
    }
}

impl Values {
    pub(super) fn is_empty(&self) -> bool {
        match self {
            Values::Labelled(_, values) => values.is_empty(),
            Values::Series(series) => series.is_empty(),
            Values::One(_) | Values::Histogram { .. } => false,
        }
    }

    /// Writes the values in the text format of Prometheus. Each label in `labels` ends with a comma.
    fn write_to(&self, name: &str, labels: &str, out: &mut String) {
        let braced = labels.strip_suffix(',').map(|labels| format!("{{{labels}}}")).unwrap_or_default();
        match self {
            Values::One(value) => drop(writeln!(out, "{name}{braced} {value}")),
            Values::Labelled(label, values) => {
                for (word, value) in values {
                    let _ = writeln!(out, "{name}{{{labels}{label}=\"{word}\"}} {value}");
                }
            }
            Values::Series(series) => {
                let escaped = |text: &str| text.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n");
                for (own, values) in series {
                    let labels = own
                        .iter()
                        .fold(labels.to_owned(), |all, (label, text)| format!("{all}{label}=\"{}\",", escaped(text)));
                    values.write_to(name, &labels, out);
                }
            }
            Values::Histogram { bounds, counts, sum } => {
                let mut total = 0;
                let bounds = bounds.iter().map(f64::to_string).chain(["+Inf".into()]);
                for (bound, count) in bounds.zip(counts) {
                    total += count;
                    let _ = writeln!(out, "{name}_bucket{{{labels}le=\"{bound}\"}} {total}");
                }
                let _ = writeln!(out, "{name}_sum{braced} {sum}\n{name}_count{braced} {total}");
            }
        }
    }
}

/// Formats metrics in the text format of Prometheus. As in EMQ X 4.4, the text ends with an empty line.
pub fn prometheus_text(metrics: &[Metric]) -> String {
    let mut out = String::with_capacity(metrics.len() * 160);
    metrics.iter().for_each(|metric| metric.write_to(&mut out));
    out.push('\n');
    out
}
