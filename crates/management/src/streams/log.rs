//! The records of the declarations, and the driver with which the procedures of `streams` ask the Raft log.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use broker::replica::{BufferAnswer, BufferOperation, BufferQuery, SessionGroup};
use broker::streams::declaration::{Declaration, Kind, Record, split_id};
use broker::streams::log::{Answer, Audience, Log, Query, Status};
use futures_util::future::join_all;
use mqtt::{Epoch, Now};
use node::{Node, RecordKind, RecordMap, RecordWrite};
use platform::Clock;

/// The id of a record is that of its session without U+0000, such as `stream meters`.
pub const DECLARED: RecordKind = RecordKind("declared1");
const ANSWER_LIMIT: Duration = Duration::from_secs(5);

/// Decodes records, and returns them by the ids of their sessions.
pub fn decode_records(all: &RecordMap) -> BTreeMap<String, Record> {
    let all = all.iter().filter_map(|(id, value)| Some((format!("\0{id}"), Record::decode(value)?)));
    all.filter(|(id, _)| split_id(id).is_some()).collect()
}

pub fn declarations(node: &Node) -> Vec<Declaration> {
    decode_records(&node.records(DECLARED).all()).into_values().filter_map(|record| record.declaration).collect()
}

pub fn record_of(node: &Node, kind: Kind, name: &str) -> Record {
    node.records(DECLARED).get(&kind.id(name)[1..]).and_then(|value| Record::decode(&value)).unwrap_or_default()
}

pub fn record_write(id: &str, record: Option<&Record>) -> RecordWrite {
    (DECLARED.key(&id[1..]), record.map(Record::encode))
}

#[derive(Clone)]
pub struct NodeLog(pub Arc<Node>);

impl Log for NodeLog {
    async fn ask(&self, group: SessionGroup, query: Query) -> Option<Answer> {
        let answer = self.0.sink_buffers().ask(BufferQuery { group, operation: BufferOperation::Declared(query) });
        match tokio::time::timeout(ANSWER_LIMIT, answer).await {
            Ok(Ok(BufferAnswer::Declared(answer))) => Some(answer),
            _ => None,
        }
    }

    fn is_divided(&self) -> bool {
        self.0.is_divided()
    }

    fn now(&self) -> Now {
        self.0.now()
    }

    fn epoch(&self) -> Epoch {
        Clock::epoch()
    }

    async fn sleep(&self, ms: u64) {
        tokio::time::sleep(Duration::from_millis(ms)).await;
    }
}

/// The streams and queues of all session groups.
pub struct Overview {
    pub by_id: BTreeMap<String, Vec<(SessionGroup, Status)>>,
    /// The groups that have not answered.
    pub silent: Vec<SessionGroup>,
}

impl Overview {
    pub async fn take(log: &NodeLog) -> Overview {
        let groups = Vec::from_iter(log.groups().iter());
        let surveys = join_all(groups.iter().map(|group| log.survey(*group, Audience::Operator))).await;
        let mut overview = Overview { by_id: BTreeMap::new(), silent: Vec::new() };
        for (group, survey) in groups.into_iter().zip(surveys) {
            overview.silent.extend(survey.is_none().then_some(group));
            for status in survey.into_iter().flat_map(|it| it.all) {
                overview.by_id.entry(status.declaration.id()).or_default().push((group, status));
            }
        }
        overview
    }

    /// The parts of a stream or queue; `None` if one is unknown.
    pub fn parts(&self, declaration: &Declaration) -> Option<impl Iterator<Item = &Status> + Clone> {
        let parts =
            self.by_id.get(&declaration.id()).filter(|_| self.silent.iter().all(|it| !declaration.belongs_in(*it)));
        Some(parts?.iter().map(|(_, status)| status))
    }

    /// Returns the reason why nothing can be declared now.
    pub fn obstacle(&self, node: &Node) -> Option<&'static str> {
        if self.silent.is_empty() {
            None
        } else if node.has_raft_log() {
            Some("the Raft log does not answer; `emqx_ctl durable status` shows its state")
        } else {
            Some("streams and declared queues need the Raft log: set mqtt.session_durability = quorum on all nodes")
        }
    }
}
