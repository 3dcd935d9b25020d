//! Tells the shards when they have all claims that a returning peer has made during a split. The sequence number of the peer's
//! tables decides that, as the clocks of two nodes may differ (decisions/sessions.md#sessions-of-a-silent-node-do-not-expire).

use std::collections::BTreeMap;

use cluster::{NodeId, RequestId};

use super::sync::LIMIT;
use super::{Control, Driver};
use crate::messages::ShardInput;
use crate::wire_ids::REQUEST_SYNC;

#[derive(Default)]
pub(super) struct PeerReturns(BTreeMap<NodeId, ReturnStep>);

#[derive(Clone, Copy, PartialEq)]
enum ReturnStep {
    Unasked,
    Asked(RequestId),
    /// The copy of the peer's tables has to reach this sequence number.
    Copying(u64),
}

impl PeerReturns {
    pub(super) fn begin(&mut self, peer: NodeId) {
        self.0.insert(peer, ReturnStep::Unasked);
    }

    /// Takes the answer to any request of this node; `None` if the request has failed.
    pub(super) fn receive_answer(&mut self, request: RequestId, answer: Option<&[u8]>) {
        if let Some(step) = self.0.values_mut().find(|step| **step == ReturnStep::Asked(request)) {
            let sequence = answer.map(|body| body.try_into().map_or(0, u64::from_be_bytes));
            *step = sequence.map_or(ReturnStep::Unasked, ReturnStep::Copying);
        }
    }
}

impl<D: Driver> Control<D> {
    pub(super) fn advance_returns(&mut self) {
        for (peer, mut step) in std::mem::take(&mut self.fx.returns.0) {
            let copied = self.node.copied_table_sequence(peer);
            if !self.node.is_running(peer) || matches!(step, ReturnStep::Copying(last) if copied >= Some(last)) {
                if let Some(destination) = self.fx.peers.get_mut(peer).map(|peer| peer.destination) {
                    self.fx.tell_shards(&ShardInput::ClaimsKnown(destination));
                }
                continue;
            }
            if step == ReturnStep::Unasked {
                let request = self.node.request_idempotent(peer, REQUEST_SYNC, &[0; 8], LIMIT, self.fx.driver.now());
                step = request.map_or(step, ReturnStep::Asked);
            }
            self.fx.returns.0.insert(peer, step);
        }
    }
}
