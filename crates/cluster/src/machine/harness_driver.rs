//! The driver of one test node: it keeps the node's data in memory, and records the effects for [`super::harness`].

use std::collections::{BTreeMap, BTreeSet};

use super::*;
use crate::effects::{IncomingRequest, Records, RequestId, VisitEntries, VisitRecords, WipeReason};
use crate::maps::BucketDigests;

pub(crate) const ROUTES: TableId = TableId(1);
pub(crate) const RETAINED: MapId = MapId(1);

/// A replicated map in memory.
#[derive(Default)]
pub(super) struct TestMap {
    pub records: BTreeMap<Vec<u8>, (Stamp, Option<Vec<u8>>)>,
    pub buckets: BucketDigests,
}

impl Records for TestMap {
    fn stamp(&self, key: &[u8]) -> Option<Stamp> {
        self.records.get(key).map(|(stamp, _)| *stamp)
    }
    fn apply(&mut self, key: &[u8], stamp: Stamp, value: Option<&[u8]>, _: Origin) {
        self.purge(key);
        if value.is_some() {
            self.buckets.add(key, stamp);
        }
        self.records.insert(key.to_vec(), (stamp, value.map(<[u8]>::to_vec)));
    }
    fn read(&self, key: &[u8], visit: &mut dyn FnMut(Stamp, Option<&[u8]>)) {
        if let Some((stamp, value)) = self.records.get(key) {
            visit(*stamp, value.as_deref());
        }
    }
    fn scan(&self, after: Option<&[u8]>, visit: &mut VisitRecords<'_>) {
        for (key, (stamp, value)) in
            self.records.iter().filter(|(key, _)| after.is_none_or(|after| key.as_slice() > after))
        {
            if !visit(key, *stamp, value.as_deref()) {
                return;
            }
        }
    }
    fn purge(&mut self, key: &[u8]) {
        if let Some((stamp, Some(_))) = self.records.remove(key) {
            self.buckets.remove(key, stamp);
        }
    }
    fn has_lasting_tombstone(&self, key: &[u8]) -> bool {
        key.starts_with(b"user/")
    }
    fn buckets(&self) -> &BucketDigests {
        &self.buckets
    }
}

/// The driver of a test node: its disk, its tables, and the effects that the node has emitted.
#[derive(Default)]
pub(crate) struct Driver {
    pub(super) disk: Option<Vec<u8>>,
    pub(super) map: TestMap,
    /// The own entries of the table [`ROUTES`].
    pub(super) own: BTreeMap<Vec<u8>, Vec<u8>>,
    /// The entries of the other nodes.
    pub(super) received: BTreeMap<NodeId, BTreeMap<Vec<u8>, Vec<u8>>>,
    /// Entries that the snapshot in progress has not confirmed yet.
    pub(super) stale: BTreeMap<NodeId, BTreeSet<Vec<u8>>>,
    pub down: BTreeMap<NodeId, DownReason>,
    pub events: Vec<Event>,
    pub replies: BTreeMap<CommandId, Outcome>,
    pub casts: Vec<(u16, Vec<u8>)>,
    pub responses: BTreeMap<RequestId, Result<Vec<u8>, Cause>>,
    pub(super) requests: Vec<(IncomingRequest, u16, Vec<u8>)>,
    pub(super) dials: Vec<(DialId, NodeName)>,
    pub(super) sent: Vec<(LinkId, Vec<u8>)>,
    pub(super) closed: Vec<LinkId>,
    pub wipes: Vec<WipeReason>,
    pub(super) wiping: bool,
}

impl Effects for Driver {
    fn dial(&mut self, dial: DialId, name: &NodeName) {
        self.dials.push((dial, name.clone()));
    }
    fn send(&mut self, link: LinkId, bytes: &[u8]) {
        self.sent.push((link, bytes.to_vec()));
    }
    fn close(&mut self, link: LinkId) {
        self.closed.push(link);
    }
    fn persist(&mut self, state: &[u8]) {
        self.disk = Some(state.to_vec());
    }
    fn wipe(&mut self, why: &WipeReason) {
        self.wipes.push(why.clone());
        self.wiping = true;
    }
    fn own_entries(&mut self, _: TableId, after: Option<&[u8]>, visit: &mut VisitEntries<'_>) {
        for (key, value) in self.own.iter().filter(|(key, _)| after.is_none_or(|after| key.as_slice() > after)) {
            if !visit(key, value) {
                return;
            }
        }
    }
    fn table_changed(&mut self, node: NodeId, _: TableId, key: &[u8], value: Option<&[u8]>) {
        if let Some(stale) = self.stale.get_mut(&node) {
            stale.remove(key);
        }
        let received = self.received.entry(node).or_default();
        match value {
            Some(value) => received.insert(key.to_vec(), value.to_vec()),
            None => received.remove(key),
        };
    }
    fn table_reset(&mut self, node: NodeId, _: TableId) {
        let keys = self.received.entry(node).or_default().keys().cloned().collect();
        self.stale.insert(node, keys);
    }
    fn table_complete(&mut self, node: NodeId, _: TableId) {
        for key in self.stale.remove(&node).unwrap_or_default() {
            self.received.entry(node).or_default().remove(&key);
        }
    }
    fn node_down(&mut self, node: NodeId, how: DownReason) {
        assert!(self.down.insert(node, how).is_none(), "reported down twice");
    }
    fn node_ended(&mut self, node: NodeId) {
        assert_eq!(
            self.down.insert(node, DownReason::Refused),
            Some(DownReason::Silent),
            "only a silent node can turn out to have ended"
        );
    }
    fn one_way_messages_lost(&mut self, node: NodeId) {
        assert!(!self.down.contains_key(&node), "only casts to a serving node can be lost");
    }
    fn node_up(&mut self, node: NodeId, _: Incarnation) {
        self.down.remove(&node);
    }
    fn records(&mut self, map: MapId) -> Option<&mut dyn Records> {
        (map == RETAINED).then_some(&mut self.map)
    }
    fn receive_one_way_message(&mut self, _: NodeId, kind: u16, body: &[u8]) {
        self.casts.push((kind, body.to_vec()));
    }
    fn receive_request(&mut self, request: IncomingRequest, kind: u16, body: &[u8]) {
        self.requests.push((request, kind, body.to_vec()));
    }
    fn receive_response(&mut self, request: RequestId, response: Result<&[u8], Cause>) {
        self.responses.insert(request, response.map(<[u8]>::to_vec));
    }
    fn report_command_outcome(&mut self, command: CommandId, outcome: Outcome) {
        assert!(self.replies.insert(command, outcome).is_none(), "replied twice");
    }
    fn report_event(&mut self, event: Event) {
        self.events.push(event);
    }
}
