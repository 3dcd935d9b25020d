//! Acknowledgements from clients: PUBACK, PUBREC, PUBREL and PUBCOMP.

use model::Stats;
use mqtt::packet::{Ack, AckKind};
use mqtt::session::Request;
use mqtt::{Now, Reason};

use crate::Effects;
use crate::clients::client::{Client, State};

/// Passes an acknowledgement to the protocol state of a client, and also those of the same kind at the start of `rest`. Returns
/// the length of the latter, and whether queued messages may be sent now.
#[inline(always)]
pub(crate) fn receive_acks(
    client: &mut Client,
    ack: Ack<'_>,
    rest: &[u8],
    stats: &mut Stats,
    now: Now,
    fx: &mut impl Effects,
) -> (usize, bool) {
    let State::Connected { conn, session } = &mut client.state else { return (0, false) };
    let (out, mut ack, mut acked, mut used, mut further) = (fx.out(*conn), ack, 0, 0, 0);
    loop {
        let request = session.receive_ack(&ack, now, out);
        let is_missed = matches!(request, Some(Request::Missed));
        if count_ack(stats, ack.kind, ack.reason, is_missed) {
            client.info.counts.count_pubrel_or_pubcomp();
        }
        acked += u64::from(matches!(request, Some(Request::Acked)));
        // A client that gets many messages at once also acknowledges them at once.
        let next = Ack::decode_plain(&rest[used..]).filter(|next| next.kind == ack.kind);
        let Some(next) = next.filter(|_| out.close_cause().is_none()) else { break };
        ack = next;
        used += Ack::PLAIN_BYTES;
        further += 1;
    }
    stats.packets_received += further;
    client.info.counts.packets_in += further;
    if out.close_cause().is_some() {
        count_unexpected_ack(stats, ack.kind);
    }
    stats.messages_acked += acked;
    (used, acked > 0 && !client.mailbox.is_unused())
}

/// Counts an acknowledgement, and the packet with which the session has answered it. Returns true if there was such an
/// answer. `is_missed` means that no message was waiting for the acknowledgement.
pub(crate) fn count_ack(stats: &mut Stats, kind: AckKind, reason: Reason, is_missed: bool) -> bool {
    let (received, answered, missed) = match kind {
        AckKind::Puback => (&mut stats.packets_puback_received, None, &mut stats.packets_puback_missed),
        AckKind::Pubcomp => (&mut stats.packets_pubcomp_received, None, &mut stats.packets_pubcomp_missed),
        AckKind::Pubrel => (
            &mut stats.packets_pubrel_received,
            Some(&mut stats.packets_pubcomp_sent),
            &mut stats.packets_pubrel_missed,
        ),
        AckKind::Pubrec => (
            &mut stats.packets_pubrec_received,
            // A PUBREC with an error code ends the exchange, so no PUBREL follows.
            (!reason.is_error()).then_some(&mut stats.packets_pubrel_sent),
            &mut stats.packets_pubrec_missed,
        ),
    };
    *received += 1;
    *missed += u64::from(is_missed);
    let Some(answered) = answered else { return false };
    *answered += 1;
    stats.packets_sent += 1;
    true
}

/// Counts an acknowledgement whose kind does not fit the state of its message.
#[cold]
fn count_unexpected_ack(stats: &mut Stats, kind: AckKind) {
    match kind {
        AckKind::Puback => stats.packets_puback_inuse += 1,
        AckKind::Pubrec => stats.packets_pubrec_inuse += 1,
        AckKind::Pubcomp => stats.packets_pubcomp_inuse += 1,
        AckKind::Pubrel => {}
    }
}
