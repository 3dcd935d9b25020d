//! The checksums of the messages that the surviving Raft history already has. An import skips these messages.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use consensus::NodeKey;
use model::SessionGroup;
use serde::{Deserialize, Serialize};

use crate::queues::queue::Queue;
use crate::queues::walk::QueueWalk;
use crate::session::Session;
use crate::sessions::Sessions;

/// A session or the work queue of a shared group.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum QueueName {
    Session(Box<str>),
    Work(Box<str>),
}

/// The sorted names of the queues that an import may add to, each with its subgroup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ImportScope(pub(crate) Arc<Vec<(SessionGroup, QueueName)>>);

/// A queue of the surviving history.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct KnownQueue {
    pub created_at: u64,
    pub has_clean_start: bool,
    /// The checksum of each item; 0 for an item without a message.
    pub sums: Vec<u64>,
}

impl KnownQueue {
    /// Describes at most `limit` messages of a queue, after the first `skip`.
    fn new(session: Option<&Session>, queue: &Queue, skip: usize, limit: usize) -> KnownQueue {
        KnownQueue {
            created_at: session.map_or(0, |session| session.created_at),
            has_clean_start: session.is_some_and(Session::has_clean_start),
            sums: queue.iter(skip).take(limit).map(|item| item.stored.map_or(0, |it| it.blob.sum)).collect(),
        }
    }
}

impl Sessions {
    /// Describes at most `limit` messages of a queue, after the first `skip`.
    pub(crate) fn known_queue(&self, name: &QueueName, skip: usize, limit: usize) -> Option<KnownQueue> {
        match name {
            QueueName::Session(id) => {
                let session = &self.table[self.table.find(id)?];
                Some(KnownQueue::new(Some(session), &session.queue(), skip, limit))
            }
            QueueName::Work(key) => Some(KnownQueue::new(None, self.work_queues.get(&**key)?, skip, limit)),
        }
    }
}

/// The queues of the Raft history that survives a merge. Messages that they already have are not imported again.
pub struct SurvivingQueues {
    /// The node that imports.
    pub(crate) own: NodeKey,
    pub(crate) is_divided: bool,
    /// Snapshots of the replicas on this node.
    pub(crate) local: BTreeMap<SessionGroup, QueueWalk>,
    /// The queues of the other groups, as their replicas have described them.
    pub(crate) remote: BTreeMap<(SessionGroup, QueueName), KnownQueue>,
}

/// [`SurvivingQueues`] with an index of the sessions that one import concerns.
pub(super) struct KnownQueues<'a> {
    all: &'a SurvivingQueues,
    sessions: BTreeMap<(SessionGroup, &'a str), &'a Session>,
}

impl<'a> KnownQueues<'a> {
    pub fn new(all: &'a SurvivingQueues, ids: &BTreeSet<&str>) -> KnownQueues<'a> {
        let sessions =
            all.local.iter().flat_map(|(group, walk)| walk.pages.iter().map(|(_, session)| (*group, session)));
        let wanted = sessions.filter(|(_, session)| ids.contains(&*session.id));
        KnownQueues { all, sessions: wanted.map(|(group, session)| ((group, &*session.id), session)).collect() }
    }

    pub fn session(&self, subgroup: SessionGroup, id: &str) -> Option<KnownQueue> {
        let local = self.sessions.get(&(self.group_of(subgroup), id));
        let local = local.map(|session| KnownQueue::new(Some(session), &session.queue(), 0, usize::MAX));
        local.or_else(|| self.all.remote.get(&(subgroup, QueueName::Session(id.into()))).cloned())
    }

    pub fn work_queue(&self, subgroup: SessionGroup, key: &str) -> Option<KnownQueue> {
        let local = self.all.local.get(&self.group_of(subgroup)).and_then(|walk| walk.groups.get(key));
        let local = local.map(|queue| KnownQueue::new(None, queue, 0, usize::MAX));
        local.or_else(|| self.all.remote.get(&(subgroup, QueueName::Work(key.into()))).cloned())
    }

    fn group_of(&self, subgroup: SessionGroup) -> SessionGroup {
        if self.all.is_divided { subgroup } else { SessionGroup::UNDIVIDED }
    }
}
