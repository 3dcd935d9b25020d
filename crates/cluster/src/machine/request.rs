//! Messages between the consumers on different nodes: requests with a response, and one-way messages.

use super::*;
use crate::effects::{IncomingRequest, RequestId};
use crate::wire::ByteReader;

impl Machine {
    /// Sends a request to another node. [`Effects::receive_response`] reports the response, or the reason why there is none,
    /// with a later input.
    ///
    /// # Errors
    /// The node is not running or its lane is full. Nothing was sent.
    pub fn request(
        &mut self,
        to: NodeId,
        kind: u16,
        body: &[u8],
        limit: Duration,
        now: Now,
    ) -> Result<RequestId, Cause> {
        self.now = now;
        self.request_serial += 1;
        let id = RequestId(self.request_serial);
        self.send_to_running(to, frame::REQUEST, &encode_request(id, kind, body))?;
        let limit = u64::try_from(limit.as_millis()).unwrap_or(u64::MAX);
        self.requests.insert(id.0, PendingRequest { to, deadline: now.at.saturating_add(limit), retry: None });
        Ok(id)
    }

    /// Like [`Self::request`], for a request that may arrive twice. It is repeated if the other node has reset its lane.
    ///
    /// # Errors
    /// As for [`Self::request`].
    pub fn request_idempotent(
        &mut self,
        to: NodeId,
        kind: u16,
        body: &[u8],
        limit: Duration,
        now: Now,
    ) -> Result<RequestId, Cause> {
        let id = self.request(to, kind, body, limit, now)?;
        self.requests.entry(id.0).and_modify(|pending| pending.retry = Some(encode_request(id, kind, body)));
        Ok(id)
    }

    /// Responds to a request of another node. The response is sent with the next input.
    pub fn respond(&mut self, request: IncomingRequest, response: Result<&[u8], Cause>) {
        let (cause, body) = match response {
            Ok(body) => (0, body),
            Err(cause) => (cause as u8, [].as_slice()),
        };
        let message = [&request.number.to_be_bytes()[..], &[cause], body].concat();
        if let Err(cause) = self.send(request.from, frame::RESPONSE, &message) {
            // If the error response cannot be sent either, the time limit ends the request.
            let _ =
                self.send(request.from, frame::RESPONSE, &[&request.number.to_be_bytes()[..], &[cause as u8]].concat());
        }
    }

    /// Sends a one-way message to another node: in order, and at most once. It is sent with the next input.
    ///
    /// # Errors
    /// The node is not running or its lane is full. Nothing was sent.
    pub fn cast(&mut self, to: NodeId, kind: u16, body: &[u8]) -> Result<(), Cause> {
        self.send_to_running(to, frame::CAST, &[&kind.to_be_bytes()[..], body].concat())
    }

    /// Like [`Self::cast`], but leaves capacity in the lane for urgent messages.
    ///
    /// # Errors
    /// As for [`Self::cast`].
    pub fn cast_bulk(&mut self, to: NodeId, kind: u16, body: &[u8]) -> Result<(), Cause> {
        if self.peers.get(&to).is_some_and(|peer| peer.running && peer.lane.capacity() <= BULK_RESERVE) {
            return Err(Cause::NoCapacity);
        }
        self.cast(to, kind, body)
    }

    fn send_to_running(&mut self, to: NodeId, kind: u8, body: &[u8]) -> Result<(), Cause> {
        if !self.peers.get(&to).is_some_and(|peer| peer.running) {
            return Err(Cause::NodeDown);
        }
        self.send(to, kind, body)
    }

    pub(super) fn handle_one_way_message(&mut self, from: NodeId, body: &[u8], fx: &mut dyn Effects) {
        let mut reader = ByteReader(body);
        if let Some(kind) = reader.u16() {
            fx.receive_one_way_message(from, kind, reader.0);
        }
    }

    pub(super) fn handle_request(&mut self, from: NodeId, body: &[u8], fx: &mut dyn Effects) {
        let mut reader = ByteReader(body);
        if let (Some(number), Some(kind)) = (reader.u64(), reader.u16()) {
            fx.receive_request(IncomingRequest { from, number }, kind, reader.0);
        }
    }

    pub(super) fn handle_response(&mut self, from: NodeId, body: &[u8], fx: &mut dyn Effects) {
        let mut reader = ByteReader(body);
        let (Some(number), Some(cause)) = (reader.u64(), reader.byte()) else { return };
        if self.requests.get(&number).is_some_and(|pending| pending.to == from) {
            self.requests.remove(&number);
            let response = if cause == 0 { Ok(reader.0) } else { Err(Cause::from_byte(cause)) };
            fx.receive_response(RequestId(number), response);
        }
    }

    /// A peer that has counted this node as down has reset its lane, which may have dropped requests and responses.
    /// Idempotent requests are repeated, and the others fail.
    pub(super) fn repeat_or_fail_requests_to(&mut self, id: NodeId, fx: &mut dyn Effects) {
        for (number, _) in self.requests.extract_if(.., |_, pending| pending.to == id && pending.retry.is_none()) {
            fx.receive_response(RequestId(number), Err(Cause::Closed));
        }
        let pending = self.requests.values().filter(|pending| pending.to == id);
        for message in Vec::from_iter(pending.filter_map(|pending| pending.retry.clone())) {
            // If the lane is full, the time limit ends the request.
            let _ = self.send(id, frame::REQUEST, &message);
        }
    }

    pub(super) fn fail_requests_to(&mut self, id: NodeId, fx: &mut dyn Effects) {
        for (number, _) in self.requests.extract_if(.., |_, pending| pending.to == id) {
            fx.receive_response(RequestId(number), Err(Cause::NodeDown));
        }
    }

    pub(super) fn expire_requests(&mut self, fx: &mut dyn Effects) {
        let at = self.now.at;
        for (number, _) in self.requests.extract_if(.., |_, pending| pending.deadline <= at) {
            fx.receive_response(RequestId(number), Err(Cause::TimedOut));
        }
    }
}

fn encode_request(id: RequestId, kind: u16, body: &[u8]) -> Vec<u8> {
    [&id.0.to_be_bytes()[..], &kind.to_be_bytes(), body].concat()
}
