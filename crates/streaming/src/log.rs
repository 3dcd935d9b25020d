//! The driver with which the procedures of `streams` ask the Raft log, and the state that it gives to operators.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use broker::replica::{BufferAnswer, BufferOperation, BufferQuery, SessionGroup};
use broker::streams::declaration::Declaration;
use broker::streams::log::{Answer, Log, Query, Status};
use config::SessionDurability;
use futures_util::future::join_all;
use mqtt::{Epoch, Now};
use node::Node;
use platform::Clock;

const ANSWER_LIMIT: Duration = Duration::from_secs(5);
/// The pause between two looks at a Raft log that is still starting.
const START_PAUSE: Duration = Duration::from_millis(50);
const NO_QUORUM: &str = "the Raft log has no quorum, so nothing has changed; `flockmq durable status` shows its state";
const NO_LOG: &str = "streams and declared queues need the Raft log: set mqtt.session_durability = quorum on all nodes";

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

/// Waits until this node has all that a quorum has accepted, also just after its start. Otherwise it returns the reason.
pub async fn await_quorum(node: &Node) -> Result<(), &'static str> {
    let began = Instant::now();
    let wants_log = node.settings().zones.values().any(|zone| zone.session_durability == SessionDurability::Quorum);
    while !(node.has_raft_log() && node.read_through_quorum().await) {
        if !node.has_raft_log() && !wants_log {
            return Err(NO_LOG);
        } else if began.elapsed() >= ANSWER_LIMIT {
            return Err(if node.has_raft_log() { NO_QUORUM } else { NO_LOG });
        }
        tokio::time::sleep(START_PAUSE).await;
    }
    Ok(())
}

/// Some streams and queues in all session groups.
#[derive(Default)]
pub struct Overview {
    pub by_id: BTreeMap<String, Vec<(SessionGroup, Status)>>,
    /// The groups that have not answered.
    silent: Vec<SessionGroup>,
    /// True if a group has answered without a quorum.
    is_stale: bool,
    /// True if a group still follows the rules of release 0.6.
    pub lacks_pacing: bool,
}

impl Overview {
    /// Asks the replicas of this node for the streams and queues with these ids.
    pub async fn of(log: &NodeLog, ids: Vec<String>) -> Overview {
        let groups = Vec::from_iter(log.groups().iter());
        let answers = join_all(groups.iter().map(|group| log.ask(*group, Query::SurveyOf(ids.clone())))).await;
        let mut overview = Overview::default();
        for (group, answer) in groups.into_iter().zip(answers) {
            let Some(Answer::Survey(mut survey)) = answer else {
                overview.silent.push(group);
                continue;
            };
            overview.is_stale |= survey.is_stale;
            overview.lacks_pacing |= survey.pacings.is_none();
            let pacings = survey.pacings.into_iter().flatten();
            survey.all.iter_mut().zip(pacings).for_each(|(status, pacing)| status.declaration.set_pacing(pacing));
            for status in survey.all {
                overview.by_id.entry(status.declaration.id()).or_default().push((group, status));
            }
        }
        overview
    }

    /// Fails unless all groups have answered.
    pub fn complete(self) -> Result<Overview, &'static str> {
        if self.silent.is_empty() { Ok(self) } else { Err(NO_QUORUM) }
    }

    /// True unless each group has answered with a quorum.
    pub fn may_be_stale(&self) -> bool {
        self.is_stale || !self.silent.is_empty()
    }

    pub fn part(&self, id: &str, group: SessionGroup) -> Option<&Status> {
        self.by_id.get(id)?.iter().find(|(own, _)| *own == group).map(|(_, status)| status)
    }

    /// The parts of a stream or queue; `None` if one is unknown.
    pub fn parts(&self, declaration: &Declaration) -> Option<impl Iterator<Item = &Status> + Clone + use<'_>> {
        let parts =
            self.by_id.get(&declaration.id()).filter(|_| self.silent.iter().all(|it| !declaration.belongs_in(*it)));
        Some(parts?.iter().map(|(_, status)| status))
    }
}
