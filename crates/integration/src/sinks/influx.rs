//! The InfluxDB sink: one request of line protocol for each batch, by the HTTP API 1 or 2.
//!
//! A record is a whole line with its time in nanoseconds, so a copy replaces itself. That makes it safe to halve a batch of which the
//! server has stored a part.

mod action;
mod point;
#[cfg(test)]
mod tests;
mod time;

use connectors::http::{Api, Reply, is_time_out};
use serde_json::{Value, json};

use super::data::{FOREIGN, Format, Reader};
use super::witness::Witness;
use crate::delivery::{BoxFuture, Order, Outcome, Probed, Record, Sink, SinkLimits};
pub use action::{BACKEND_INFLUXDB_HTTP, BACKEND_INFLUXDB_HTTP_V2, DATA_TO_INFLUXDB};

/// Parts of the messages with status 400 that blame a point. A wrong setting has that status too, such as HTTP to a port with TLS.
const BAD_POINT: [&str; 6] =
    ["partial write", "unable to parse", "parsing failed", "line protocol", "conflict", "retention period"];
/// Parts of the messages with status 500 that concern all points.
const OVERLOAD: [&str; 5] =
    ["timeout", "cache-max-memory-size", "cache maximum memory", "no space left", "queue is full"];
/// Parts of the messages by which some versions refuse a request without points.
const NO_POINTS: [&str; 2] = ["requires points", "write was empty"];

struct InfluxSink {
    api: Api,
    /// The path and query for writes.
    target: String,
    /// The database or bucket.
    database: String,
    pool_size: usize,
    /// A line.
    witness: Witness,
}

impl InfluxSink {
    fn new(api: Api, target: String, database: &str, pool_size: usize) -> InfluxSink {
        InfluxSink { api, target, database: database.into(), pool_size, witness: Witness::default() }
    }

    async fn write(&self, lines: Vec<u8>) -> Result<Reply, String> {
        // Some proxies demand the length of an empty body too.
        let headers =
            [("content-type", "text/plain; charset=utf-8"), ("content-length", &lines.len().to_string())];
        self.api.send("POST", &self.target, &headers, lines).await
    }

    fn classify(&self, reply: &Reply) -> Outcome {
        match reply.status {
            204 => Outcome::Delivered,
            400 if says(reply, &BAD_POINT) => Outcome::BatchRejected(self.explain(reply)),
            413 | 422 => Outcome::BatchRejected(self.explain(reply)),
            401 | 403 | 404 | 429 | 502..=504 => Outcome::Retry(self.explain(reply)),
            500 if says(reply, &OVERLOAD) => Outcome::Retry(self.explain(reply)),
            _ => Outcome::Failed(self.explain(reply)),
        }
    }

    fn explain(&self, reply: &Reply) -> String {
        let json: Value = reply.body.parse().unwrap_or_default();
        self.api
            .explain(reply.status, json["error"].as_str().or(json["message"].as_str()).unwrap_or(&reply.body))
    }
}

impl Sink for InfluxSink {
    fn send<'a>(&'a self, _lane: usize, batch: &'a [Record]) -> BoxFuture<'a, Vec<Outcome>> {
        Box::pin(async move {
            let mut lines = Vec::with_capacity(batch.iter().map(|record| record.data.len()).sum());
            for line in batch.iter().filter_map(|record| line(&record.data)) {
                lines.extend_from_slice(line);
                lines.push(b'\n');
            }
            let outcome = match self.write(lines).await {
                Ok(reply) => self.classify(&reply),
                // Without a witness no probe tells a slow point from a slow disk.
                Err(why) if is_time_out(&why) && self.witness.data().is_some() => Outcome::Failed(why),
                Err(why) if is_time_out(&why) => Outcome::Blocked(why),
                Err(why) => Outcome::Retry(why),
            };
            if outcome == Outcome::Delivered {
                self.witness
                    .keep(batch.iter().rev().find_map(|record| line(&record.data)).unwrap_or_default());
            }
            let of_record = |record: &Record| match line(&record.data) {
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
                400 if says(&reply, &NO_POINTS) => Ok(()),
                _ => Err(self.explain(&reply)),
            }
        })
    }

    /// Writes the last delivered point again, which replaces itself.
    fn probe(&self) -> BoxFuture<'_, Result<Probed, String>> {
        Box::pin(async {
            let Some(line) = self.witness.data() else { return self.check().await.map(|()| Probed::Answers) };
            let reply = self.write(line).await?;
            match self.classify(&reply) {
                Outcome::Delivered => Ok(Probed::Writes),
                // The point may be beyond the retention by now.
                Outcome::BatchRejected(_) => Ok(Probed::Answers),
                _ => Err(self.explain(&reply)),
            }
        })
    }

    fn limits(&self) -> SinkLimits {
        SinkLimits { lanes: self.pool_size, batch_max: usize::MAX, order: Order::ByLane }
    }

    fn describe(&self, data: &[u8]) -> Value {
        json!({"target": self.database, "payload": String::from_utf8_lossy(line(data).unwrap_or(data))})
    }
}

fn line(data: &[u8]) -> Option<&[u8]> {
    Reader::new(Format::Influx, data)?.next()
}

fn says(reply: &Reply, phrases: &[&str]) -> bool {
    phrases.iter().any(|phrase| reply.body.contains(phrase))
}
