//! The InfluxDB sink: one request of line protocol for each batch, by the HTTP API 1 or 2.
//!
//! A record is a whole line with a timestamp in nanoseconds, so a duplicate overwrites the original. That makes it safe to
//! split and resend a batch of which the server has stored a part.

mod action;
mod point;
#[cfg(test)]
mod tests;
mod time;

use connectors::http::{ApiClient, Reply, is_timeout};
use serde_json::{Value, json};

use super::data::{FOREIGN, Format, PartReader};
use super::witness::LastDelivered;
use crate::delivery::{BoxFuture, KeyOrdering, Outcome, ProbeResult, Record, Sink, SinkLimits};
pub use action::{BACKEND_INFLUXDB_HTTP, BACKEND_INFLUXDB_HTTP_V2, DATA_TO_INFLUXDB};

/// Substrings of the errors 400 and 422 that indicate a bad point. A wrong setting, such as HTTP to a TLS port, also gives 400.
const BAD_POINT: [&str; 7] = [
    "partial write",
    "unable to parse",
    "parsing failed",
    "line protocol",
    "conflict",
    "retention period",
    "retention policy",
];
/// Substrings of those that name a limit of the server, also within a partial write. Except for the number of databases, such a
/// limit concerns only the points that would add a table, a column or a series.
const LIMIT: [&str; 4] = ["would exceed", "limit exceeded", "limit of", "series limit"];
/// Substrings of status 500 errors that indicate an overloaded server, and not a bad point.
const OVERLOAD: [&str; 5] =
    ["timeout", "cache-max-memory-size", "cache maximum memory", "no space left", "queue is full"];
/// Substrings of the errors with which some InfluxDB versions refuse a request without points.
const NO_POINTS: [&str; 2] = ["requires points", "write was empty"];

struct InfluxSink {
    api: ApiClient,
    /// The path and query for writes.
    target: String,
    /// The database or bucket.
    database: String,
    pool_size: usize,
    /// The last delivered line of line protocol. A probe writes it again to test the server.
    witness: LastDelivered,
}

impl InfluxSink {
    fn new(api: ApiClient, target: String, database: &str, pool_size: usize) -> InfluxSink {
        InfluxSink { api, target, database: database.into(), pool_size, witness: LastDelivered::default() }
    }

    async fn write(&self, lines: Vec<u8>) -> Result<Reply, String> {
        // Some proxies demand the length of an empty body too.
        let headers = [("content-type", "text/plain; charset=utf-8"), ("content-length", &lines.len().to_string())];
        self.api.send("POST", &self.target, &headers, lines).await
    }

    fn classify(&self, reply: &Reply) -> Outcome {
        match reply.status {
            204 => Outcome::Delivered,
            400 | 422 if reply.body.contains("databases") && body_contains_any(reply, &LIMIT) => {
                Outcome::Retry(self.describe_error(reply))
            }
            400 | 422 if body_contains_any(reply, &LIMIT) => Outcome::Blocked(self.describe_error(reply)),
            400 | 422 if body_contains_any(reply, &BAD_POINT) => Outcome::BatchRejected(self.describe_error(reply)),
            413 => Outcome::BatchRejected(self.describe_error(reply)),
            422 => Outcome::Blocked(self.describe_error(reply)),
            401..=404 | 429 | 502..=504 | 507 => Outcome::Retry(self.describe_error(reply)),
            500 if body_contains_any(reply, &OVERLOAD) => Outcome::Retry(self.describe_error(reply)),
            _ => Outcome::Failed(self.describe_error(reply)),
        }
    }

    fn describe_error(&self, reply: &Reply) -> String {
        let json: Value = reply.body.parse().unwrap_or_default();
        self.api
            .describe_error(reply.status, json["error"].as_str().or(json["message"].as_str()).unwrap_or(&reply.body))
    }
}

impl Sink for InfluxSink {
    fn send<'a>(&'a self, _lane: usize, batch: &'a [Record]) -> BoxFuture<'a, Vec<Outcome>> {
        Box::pin(async move {
            let mut lines = Vec::with_capacity(batch.iter().map(|record| record.data.len()).sum());
            for line in batch.iter().filter_map(|record| decode_line(&record.data)) {
                lines.extend_from_slice(line);
                lines.push(b'\n');
            }
            let outcome = match self.write(lines).await {
                Ok(reply) => self.classify(&reply),
                // A timeout counts as a failure of the record only if a probe can test the server, which needs a previously
                // delivered line to write again.
                Err(why) if is_timeout(&why) && self.witness.data().is_some() => Outcome::Failed(why),
                Err(why) if is_timeout(&why) => Outcome::Blocked(why),
                Err(why) => Outcome::Retry(why),
            };
            if outcome == Outcome::Delivered {
                self.witness
                    .remember(batch.iter().rev().find_map(|record| decode_line(&record.data)).unwrap_or_default());
            }
            let of_record = |record: &Record| match decode_line(&record.data) {
                Some(_) => outcome.clone(),
                None => Outcome::Rejected(FOREIGN.into()),
            };
            batch.iter().map(of_record).collect()
        })
    }

    /// Writes no points. Unlike `/ping`, this tests the login and the database.
    fn check(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async {
            let reply = self.write(Vec::new()).await?;
            match reply.status {
                204 => Ok(()),
                400 if body_contains_any(&reply, &NO_POINTS) => Ok(()),
                _ => Err(self.describe_error(&reply)),
            }
        })
    }

    /// Writes the last delivered point again, which only overwrites the stored point.
    fn probe(&self) -> BoxFuture<'_, Result<ProbeResult, String>> {
        Box::pin(async {
            let Some(line) = self.witness.data() else {
                return self.check().await.map(|()| ProbeResult::Answers);
            };
            let reply = self.write(line).await?;
            match self.classify(&reply) {
                Outcome::Delivered => Ok(ProbeResult::Writes),
                // The point may be older than the retention period by now.
                Outcome::BatchRejected(_) => Ok(ProbeResult::Answers),
                _ => Err(self.describe_error(&reply)),
            }
        })
    }

    fn limits(&self) -> SinkLimits {
        SinkLimits { lanes: self.pool_size, batch_max: usize::MAX, order: KeyOrdering::ByLane }
    }

    fn describe(&self, data: &[u8]) -> Value {
        json!({"target": self.database, "payload": String::from_utf8_lossy(decode_line(data).unwrap_or(data))})
    }
}

fn decode_line(data: &[u8]) -> Option<&[u8]> {
    PartReader::new(Format::Influx, data)?.next()
}

fn body_contains_any(reply: &Reply, phrases: &[&str]) -> bool {
    phrases.iter().any(|phrase| reply.body.contains(phrase))
}
