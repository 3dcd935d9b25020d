//! Acknowledgements from the clients of replicated sessions.

use mqtt::Now;
use mqtt::packet::{Ack, AckKind};
use mqtt::session::Request;
use replica::request::SessionUpdate;
use smallvec::SmallVec;
use streams::log::Failure;

use crate::clients::client::State;
use crate::sessions::quorum::wait::AfterCommit;
use crate::shard::received_acks::count_ack;
use crate::{Effects, Shard};

impl Shard {
    /// Handles an acknowledgement from a client with a replicated session. After a PUBACK, also handles the PUBACKs at the
    /// start of `rest`, and returns their length in bytes.
    #[inline(never)]
    pub(in crate::sessions) fn log_acks(
        &mut self,
        slot: u32,
        ack: &Ack<'_>,
        rest: &[u8],
        now: Now,
        fx: &mut impl Effects,
    ) -> usize {
        debug_assert!(self.sessions.outbox.attachment_mut(slot).is_some(), "a replicated session is attached");
        if ack.reason.is_error() && self.subscriptions.streams.catalog.has_queues() {
            self.sessions.outbox.reject_job(slot, ack.packet_id, Failure::Refused(ack.reason.code()));
        }
        if ack.kind != AckKind::Puback {
            self.commit_ack_before_reply(slot, ack, now, fx);
            return 0;
        }
        let mut further = 0;
        let others = rest.as_chunks::<{ Ack::PLAIN_BYTES }>().0.iter().map_while(|bytes| Ack::decode_plain(bytes));
        let others = others.take_while(|next| next.kind == AckKind::Puback).inspect(|_| further += 1);
        let first = Ack::new(ack.kind, ack.packet_id, ack.reason);
        self.apply_replicated_acks(slot, std::iter::once(first).chain(others), now, fx);
        self.stats.packets_received += further;
        self.clients[slot].info.counts.packets_in += further;
        further as usize * Ack::PLAIN_BYTES
    }

    /// PUBREL and PUBCOMP let the client reuse a packet identifier. So they are sent only after the commit, when no node can
    /// confuse a new message with the old one.
    fn commit_ack_before_reply(&mut self, slot: u32, ack: &Ack<'_>, now: Now, fx: &mut impl Effects) {
        let (kind, id) = (ack.kind, ack.packet_id);
        let change = match kind {
            AckKind::Pubrec if !ack.reason.is_error() => {
                self.sessions.outbox.cancel_resend_on_pubrec(slot, id);
                SessionUpdate::Received(id)
            }
            AckKind::Pubrel => SessionUpdate::Released(id),
            _ => return self.apply_replicated_acks(slot, [*ack], now, fx),
        };
        self.sessions.outbox.push_session_change(slot, change);
        self.sessions.outbox.answer_after_log(slot, AfterCommit::Ack { kind, id }, now, &self.clients, fx);
    }

    pub(super) fn apply_replicated_acks<'a>(
        &mut self,
        slot: u32,
        acks: impl IntoIterator<Item = Ack<'a>>,
        now: Now,
        fx: &mut impl Effects,
    ) {
        let client = &mut self.clients[slot];
        let State::Connected { conn, session } = &mut client.state else { return };
        let (out, mut taken) = (fx.out(*conn), SmallVec::<u16, 64>::new());
        acks.into_iter().for_each(|ack| {
            let request = session.receive_ack(&ack, now, out);
            if count_ack(&mut self.stats, ack.kind, ack.reason, matches!(request, Some(Request::Missed))) {
                client.info.counts.count_pubrel_or_pubcomp();
            }
            if matches!(request, Some(Request::Acked)) {
                taken.push(ack.packet_id);
            }
        });
        if taken.is_empty() {
            return;
        }
        self.stats.messages_acked += taken.len() as u64;
        self.sessions.outbox.push_taken(slot, &taken);
        if !client.mailbox.is_unused() {
            self.send_queued(slot, fx);
        }
    }
}
