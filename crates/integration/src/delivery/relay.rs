//! Carries a batch of records to a peer, and their outcomes back: for the one connection of a bridge, and for a hand-over.
//!
//! A batch is a sequence of records, each after its length. It goes in parts, so that a large message cannot fill the
//! control lane.

use std::collections::BTreeMap;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use node::Node;
use pipeline::{Outcome, Record};
use serde::{Deserialize, Serialize};
use serde_json::json;

const PART_BYTES: usize = 256 << 10;
/// Maximum number of records that are relayed at once.
pub(super) const RECORDS_MAX: usize = 1_024;
/// Maximum size of a batch: more than the largest message of MQTT.
const BATCH_BYTES_MAX: usize = 260 << 20;
/// Time limit for a part. The answer to the last part waits for the remote broker.
const PART_LIMIT: Duration = Duration::from_secs(300);

/// A part of a batch.
#[derive(Clone, Serialize, Deserialize)]
pub struct RelayPart {
    /// The name of the bridge or the queue.
    #[serde(rename = "bridge")]
    pub(crate) target: String,
    from: String,
    offset: usize,
    /// In Base64.
    bytes: String,
    is_last: bool,
}

/// The outcomes of the records, or the reason why the part was not taken. Only the last part has outcomes.
pub type RelayAnswer = Result<Vec<RelayedOutcome>, String>;

#[derive(Serialize, Deserialize)]
pub enum RelayedOutcome {
    Delivered,
    Retry(String),
    #[serde(rename = "Blocked")]
    Suspect(String),
    Rejected(String),
}

impl From<Outcome> for RelayedOutcome {
    fn from(outcome: Outcome) -> RelayedOutcome {
        match outcome {
            Outcome::Delivered => RelayedOutcome::Delivered,
            Outcome::Blocked(why) | Outcome::Failed(why) => RelayedOutcome::Suspect(why),
            Outcome::Rejected(why) => RelayedOutcome::Rejected(why),
            Outcome::Retry(why) | Outcome::BatchRejected(why) => RelayedOutcome::Retry(why),
            Outcome::Skipped => RelayedOutcome::Retry("the attempt has ended".into()),
        }
    }
}

/// Sends the first records of a batch through a peer, and returns an outcome for each record of the batch.
/// `query` is the name under which `admin` answers.
pub(crate) async fn send(
    node: &Node,
    peer: &str,
    (query, target): (&str, &str),
    batch: &[Record],
) -> Result<Vec<Outcome>, String> {
    let (bytes, mut answer) = (encode(batch), Vec::new());
    for (offset, part) in (0..).step_by(PART_BYTES).zip(bytes.chunks(PART_BYTES)) {
        let part = RelayPart {
            target: target.to_owned(),
            from: node.name().to_owned(),
            offset,
            is_last: offset + part.len() == bytes.len(),
            bytes: STANDARD.encode(part),
        };
        answer = crate::peers::ask::<RelayAnswer>(node, peer, json!({query: part}), PART_LIMIT).await??;
    }
    let outcome = |outcome| match outcome {
        RelayedOutcome::Delivered => Outcome::Delivered,
        RelayedOutcome::Retry(why) => Outcome::Retry(why),
        RelayedOutcome::Suspect(why) => Outcome::Failed(why),
        RelayedOutcome::Rejected(why) => Outcome::Rejected(why),
    };
    Ok(answer.into_iter().map(outcome).chain(std::iter::repeat(Outcome::Skipped)).take(batch.len()).collect())
}

/// Encodes the records that fit into one part, and at least one.
fn encode(batch: &[Record]) -> Vec<u8> {
    let mut bytes = Vec::new();
    for record in batch.iter().take(RECORDS_MAX) {
        if !bytes.is_empty() && bytes.len() + 4 + record.data.len() > PART_BYTES {
            break;
        }
        bytes.extend((record.data.len() as u32).to_be_bytes());
        bytes.extend_from_slice(&record.data);
    }
    bytes
}

/// The incomplete batch of each peer.
#[derive(Default)]
pub(crate) struct Reassembly(BTreeMap<String, Vec<u8>>);

impl Reassembly {
    /// Returns the records of a batch after its last part, and none before.
    pub fn add(&mut self, part: RelayPart) -> Result<Vec<Record>, &'static str> {
        const INVALID: &str = "a part of a relayed batch is missing or invalid";
        let mut bytes = self.0.remove(&part.from).filter(|_| part.offset > 0).unwrap_or_default();
        if bytes.len() != part.offset || bytes.len() > BATCH_BYTES_MAX {
            return Err(INVALID);
        }
        STANDARD.decode_vec(&part.bytes, &mut bytes).map_err(|_| INVALID)?;
        if !part.is_last {
            self.0.insert(part.from, bytes);
            return Ok(Vec::new());
        }
        let (mut records, mut rest) = (Vec::new(), &bytes[..]);
        while !rest.is_empty() {
            let (length, tail) = rest.split_first_chunk().filter(|_| records.len() < RECORDS_MAX).ok_or(INVALID)?;
            let (data, tail) = tail.split_at_checked(u32::from_be_bytes(*length) as usize).ok_or(INVALID)?;
            records.push(Record { data: data.into(), ..Record::default() });
            rest = tail;
        }
        Ok(records)
    }

    pub fn retain_peers(&mut self, is_running: impl Fn(&str) -> bool) {
        self.0.retain(|peer, _| is_running(peer));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_needs_all_of_its_parts_in_order() {
        let batch =
            [&b"one"[..], b"", &vec![0; PART_BYTES]].map(|data| Record { data: data.into(), ..Record::default() });
        let (bytes, mut all) = (encode(&batch), Reassembly::default());
        let mut add = |offset: usize, end: usize, is_last| {
            let bytes = STANDARD.encode(&bytes[offset..end]);
            let records = all.add(RelayPart { target: "b".into(), from: "n".into(), offset, bytes, is_last });
            records.ok().map(|records| records.iter().map(|record| record.data.len()).collect::<Vec<_>>())
        };
        assert_eq!(
            [add(0, 2, false), add(0, 5, false), add(5, 11, true)],
            [Some(vec![]), Some(vec![]), Some(vec![3, 0])]
        );
        assert_eq!([add(5, 11, true), add(0, 5, true), add(0, 9, true)], [None, None, None]);
        assert_eq!(encode(&batch[2..]).len(), 4 + PART_BYTES);
    }
}
