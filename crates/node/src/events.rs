//! Events of the node as a whole. Events of clients and messages are [`broker::Event`].

use std::sync::Arc;

use cluster::IncomingRequest;
use parking_lot::RwLock;

use crate::alarms::Alarm;

/// An event of the control thread.
#[derive(Clone, Copy)]
pub enum NodeEvent<'a> {
    /// An alarm was activated or deactivated, and `alarm.actions` has `publish`.
    Alarm(&'a Alarm),
    /// The list of members has changed, or a member has started or stopped.
    MembersChanged,
    /// This node is alone and empty: it has left its cluster, was removed, or could not join one.
    LeftCluster,
    /// This node has deleted the data of its cluster, to leave it or to join another one.
    Wiped,
    /// Records of a feature have changed. `kind` is the word of their [`crate::RecordKind`].
    RecordsChanged { kind: &'a str },
    /// All records were deleted, or those of a joined cluster have arrived.
    RecordsReplaced,
    /// Built-in users were removed.
    UsersRemoved(&'a [(auth::Kind, String)]),
    /// A peer has failed. `clients` are the client ids that it owned.
    PeerFailed { name: &'a str, clients: &'a [Arc<str>] },
    /// A peer queries this node. [`crate::Node::answer_member`] answers it.
    PeerQuery { request: IncomingRequest, body: &'a [u8] },
}

type NodeEventCallback = Box<dyn Fn(NodeEvent<'_>) + Send + Sync>;

/// The callbacks that are registered for node events.
#[derive(Clone, Default)]
pub struct NodeEventWatchers(Arc<RwLock<Vec<NodeEventCallback>>>);

impl NodeEventWatchers {
    pub(crate) fn add(&self, watcher: NodeEventCallback) {
        self.0.write().push(watcher);
    }

    pub(crate) fn notify(&self, event: NodeEvent<'_>) {
        self.0.read().iter().for_each(|watcher| watcher(event));
    }
}
