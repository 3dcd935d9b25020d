//! A session in transit to another node: its bytes, and the messages that the two nodes exchange while it moves. The
//! steps are in `shard/handoff.rs`. Every message begins with a version and names the client and the request. Numbers are
//! big endian.

use cluster::Stamp;
use mqtt::Message;

use crate::client::{Arriving, ArrivingStep, Fetching, SessionRequest};
use crate::effects::Effects;
use crate::frame::{Publication, Reader, put_bytes, put_text};
use crate::mailbox::{QueuedMessage, Replay};
use crate::ownership::Admission;
use crate::parcel::Parcel;
use crate::routes::Destination;
use crate::subscription::Options;

const VERSION: u8 = 1;
const ASK: u8 = 1;
const GIVE: u8 = 2;
const SETTLED: u8 = 3;
const LATE: u8 = 4;
const ASK_FOR: u8 = 5;
// Only nodes that have answered as recipients get the following kinds (ADR 0045).
const OFFER: u8 = 6;
const OFFER_DECLINED: u8 = 7;
const WILL: u8 = 8;
const WILL_ANSWER: u8 = 9;
const WILL_CANCELLED: u8 = 10;
// Earlier releases ignore this kind.
const WILL_PUBLISHED: u8 = 11;
// Only a node that has asked about an owner gets this kind.
const ADMISSION: u8 = 20;

/// Stands for a timer that is not set.
const NO_TIMER: u64 = u64::MAX;

/// The part of a session that outlives its connection.
#[derive(Debug, Default)]
pub(crate) struct MovingSession {
    /// Milliseconds since 1970.
    pub(crate) created_at: u64,
    /// Seconds that the session outlives its connection; `u32::MAX`: it does not expire.
    pub(crate) expiry_secs: u32,
    /// Filters as the client wrote them (with `$share/…`, `$exclusive/…`), with their options.
    pub(crate) subscriptions: Vec<(String, u32)>,
    /// Messages of the mailbox, in order.
    pub(crate) messages: Vec<QueuedMessage>,
    /// The window, in the encoding of `mqtt`.
    pub(crate) inflight: Vec<u8>,
    /// The will and the seconds of its delay.
    pub(crate) will: Option<(Message, u32)>,
    /// Retained messages that its subscriptions are still owed.
    pub(crate) replays: Vec<Replay>,
    /// See [`crate::publication_marks`].
    pub(crate) marks: Vec<Publication>,
    /// See [`crate::publication_marks::MigrationDedup::received`]. The first releases know neither this nor the next field.
    pub(crate) received: Vec<Publication>,
    /// See [`crate::client::Info::discards_older`].
    pub(crate) discards_older: bool,
}

impl MovingSession {
    /// The session as [`HandoffMessage::Give`].
    pub(crate) fn give(&self, client: &str, request: u64) -> Parcel {
        let mut parcel = Parcel::from(HandoffMessage::Give(Some(&[])).encode(client, request));
        let start = parcel.size();
        self.encode(&mut parcel);
        let length = (parcel.size() - start) as u32;
        parcel.own[start - size_of::<u32>()..start].copy_from_slice(&length.to_be_bytes());
        parcel
    }

    fn encode(&self, parcel: &mut Parcel) {
        let out = &mut parcel.own;
        out.push(VERSION);
        out.extend_from_slice(&self.created_at.to_be_bytes());
        out.extend_from_slice(&self.expiry_secs.to_be_bytes());
        out.extend_from_slice(&(self.subscriptions.len() as u32).to_be_bytes());
        for (filter, options) in &self.subscriptions {
            put_text(out, filter);
            out.extend_from_slice(&options.to_be_bytes());
        }
        encode_messages(parcel, &self.messages);
        let out = &mut parcel.own;
        put_bytes(out, &self.inflight);
        match &self.will {
            None => out.push(0),
            Some((message, delay)) => {
                out.push(1);
                put_bytes(out, message.as_bytes());
                out.extend_from_slice(&delay.to_be_bytes());
            }
        }
        out.extend_from_slice(&(self.replays.len() as u32).to_be_bytes());
        for Replay { filter, options, after } in &self.replays {
            put_text(out, filter);
            out.extend_from_slice(&options.pack().to_be_bytes());
            // Empty stands for none: no topic is empty.
            put_text(out, after.as_deref().unwrap_or_default());
        }
        out.extend_from_slice(&(self.marks.len() as u32).to_be_bytes());
        for publication in &self.marks {
            out.extend_from_slice(&publication.0.to_be_bytes());
        }
        out.extend_from_slice(&(self.received.len() as u32).to_be_bytes());
        for publication in &self.received {
            out.extend_from_slice(&publication.0.to_be_bytes());
        }
        out.push(u8::from(self.discards_older));
    }

    /// `None`: these bytes are not a session.
    pub(crate) fn decode(bytes: &[u8]) -> Option<MovingSession> {
        let mut reader = Reader(bytes);
        if reader.byte()? != VERSION {
            return None;
        }
        let mut session = MovingSession {
            created_at: reader.u64()?,
            expiry_secs: reader.u32()?,
            ..MovingSession::default()
        };
        for _ in 0..reader.u32()? {
            session.subscriptions.push((reader.text()?.to_owned(), reader.u32()?));
        }
        session.messages = decode_messages(&mut reader)?;
        session.inflight = reader.bytes()?.to_vec();
        if reader.byte()? != 0 {
            session.will = Some((Message::from_bytes(reader.bytes()?).ok()?, reader.u32()?));
        }
        for _ in 0..reader.u32()? {
            let (filter, options) = (reader.text()?.into(), Options::unpack(reader.u32()?));
            let after = reader.text()?;
            session.replays.push(Replay {
                filter,
                options,
                after: (!after.is_empty()).then(|| after.into()),
            });
        }
        for _ in 0..reader.u32()? {
            session.marks.push(Publication(reader.u64()?));
        }
        // The first releases end here. Bytes that later releases append are skipped.
        if reader.0.is_empty() {
            return Some(session);
        }
        for _ in 0..reader.u32()? {
            session.received.push(Publication(reader.u64()?));
        }
        session.discards_older = reader.byte()? != 0;
        Some(session)
    }
}

fn encode_messages(parcel: &mut Parcel, messages: &[QueuedMessage]) {
    parcel.own.extend_from_slice(&(messages.len() as u32).to_be_bytes());
    for queued in messages {
        let out = &mut parcel.own;
        out.extend_from_slice(&queued.publication.0.to_be_bytes());
        out.extend_from_slice(&queued.group.to_be_bytes());
        out.extend_from_slice(&queued.options.to_be_bytes());
        parcel.put_message(&queued.message);
    }
}

fn decode_messages(reader: &mut Reader<'_>) -> Option<Vec<QueuedMessage>> {
    let mut messages = Vec::new();
    for _ in 0..reader.u32()? {
        let publication = Publication(reader.u64()?);
        let group = reader.u32()?;
        let options = reader.u32()?;
        messages.push(QueuedMessage {
            publication,
            group,
            options,
            message: Message::from_bytes(reader.bytes()?).ok()?,
        });
    }
    Some(messages)
}

/// A message between the home shards of a client id on two nodes.
#[derive(Debug)]
pub(crate) enum HandoffMessage<'a> {
    /// Asks for the session of a client that has connected to the sender, with this claim. With `discard` the session shall
    /// end and not move.
    Ask {
        discard: bool,
        stamp: Stamp,
    },
    /// The same for an encoded [`crate::ownership::Claimant`]. Earlier releases overlook that, and without one this is an `Ask`.
    AskAs {
        discard: bool,
        stamp: Stamp,
        claimant: &'a [u8],
    },
    /// The answer to an `AskAs` without a claim.
    Admission(Admission),
    /// Asks for the node with this key. It had asked the sender, which has given the session to the receiver.
    AskFor {
        key: u64,
        discard: bool,
        stamp: Stamp,
    },
    /// The session as bytes; `None`: there is none.
    Give(Option<&'a [u8]>),
    /// All nodes send messages for the session to its new node now.
    Settled,
    /// Messages that came to the old node before that.
    Late(Vec<QueuedMessage>),
    /// Invites the receiver to ask for a session whose client is absent.
    Offer(Offer<'a>),
    OfferDeclined,
    /// The will of an evicted client, in a [`crate::session_log::Header`]. The sender stops.
    Will {
        due_in_ms: u64,
        header: &'a [u8],
    },
    WillAnswer {
        is_taken: bool,
    },
    /// The client has connected with this claim while its will was in transit.
    WillCancelled(Stamp),
    /// A will of the client was published behind a split, while it had the connection with this claim.
    WillPublished {
        claim: Stamp,
        /// Only the loss of the receiver was the cause.
        is_presumed: bool,
    },
}

/// The facts about a session that a CONNECT brings in other handoffs. The timers are relative, as the clocks of two nodes may differ.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Offer<'a> {
    pub(crate) ends_in_ms: Option<u64>,
    /// `None`: it has no will that may be published.
    pub(crate) will_in_ms: Option<u64>,
    /// The size of its messages.
    pub(crate) bytes: u64,
    pub(crate) keepalive: u16,
    pub(crate) is_stored: bool,
    /// An encoded [`crate::session_log::Header`].
    pub(crate) header: &'a [u8],
}

impl<'a> Offer<'a> {
    fn encode(&self, out: &mut Vec<u8>) {
        for number in [self.ends_in_ms.unwrap_or(NO_TIMER), self.will_in_ms.unwrap_or(NO_TIMER), self.bytes] {
            out.extend_from_slice(&number.to_be_bytes());
        }
        out.extend_from_slice(&self.keepalive.to_be_bytes());
        out.push(u8::from(self.is_stored));
        put_bytes(out, self.header);
    }

    fn decode(reader: &mut Reader<'a>) -> Option<Offer<'a>> {
        let timer = |ms: u64| (ms != NO_TIMER).then_some(ms);
        Some(Offer {
            ends_in_ms: timer(reader.u64()?),
            will_in_ms: timer(reader.u64()?),
            bytes: reader.u64()?,
            keepalive: reader.u16()?,
            is_stored: reader.byte()? != 0,
            header: reader.bytes()?,
        })
    }
}

impl HandoffMessage<'_> {
    pub(crate) fn encode(&self, client: &str, request: u64) -> Vec<u8> {
        let mut out = vec![VERSION];
        put_text(&mut out, client);
        out.extend_from_slice(&request.to_be_bytes());
        match self {
            HandoffMessage::Ask { discard, stamp } => {
                out.extend_from_slice(&[ASK, u8::from(*discard)]);
                out.extend_from_slice(&stamp.encode());
            }
            HandoffMessage::AskAs { discard, stamp, claimant } => {
                out.extend_from_slice(&[ASK, u8::from(*discard)]);
                out.extend_from_slice(&stamp.encode());
                out.extend_from_slice(claimant);
            }
            HandoffMessage::Admission(admission) => out.extend_from_slice(&[ADMISSION, *admission as u8]),
            HandoffMessage::AskFor { key, discard, stamp } => {
                out.extend_from_slice(&[ASK_FOR, u8::from(*discard)]);
                out.extend_from_slice(&stamp.encode());
                out.extend_from_slice(&key.to_be_bytes());
            }
            HandoffMessage::Give(None) => out.extend_from_slice(&[GIVE, 0]),
            HandoffMessage::Give(Some(session)) => {
                out.extend_from_slice(&[GIVE, 1]);
                put_bytes(&mut out, session);
            }
            HandoffMessage::Settled => out.push(SETTLED),
            HandoffMessage::Offer(offer) => {
                out.push(OFFER);
                offer.encode(&mut out);
            }
            HandoffMessage::OfferDeclined => out.push(OFFER_DECLINED),
            HandoffMessage::Will { due_in_ms, header } => {
                out.push(WILL);
                out.extend_from_slice(&due_in_ms.to_be_bytes());
                put_bytes(&mut out, header);
            }
            HandoffMessage::WillAnswer { is_taken } => {
                out.extend_from_slice(&[WILL_ANSWER, u8::from(*is_taken)])
            }
            HandoffMessage::WillCancelled(stamp) => {
                out.push(WILL_CANCELLED);
                out.extend_from_slice(&stamp.encode());
            }
            HandoffMessage::WillPublished { claim, is_presumed } => {
                out.extend_from_slice(&[WILL_PUBLISHED, u8::from(*is_presumed)]);
                out.extend_from_slice(&claim.encode());
            }
            HandoffMessage::Late(messages) => {
                out.push(LATE);
                let mut parcel = Parcel::from(out);
                encode_messages(&mut parcel, messages);
                return parcel.to_vec();
            }
        }
        out
    }

    /// Sends a message that belongs to no request.
    pub(crate) fn send(&self, peer: Destination, client: &str, fx: &mut impl Effects) {
        fx.send_handoff(peer, client, &self.encode(client, 0));
    }

    /// Returns the client id, the request and the message. `None`: the bytes are malformed.
    pub(crate) fn decode(bytes: &[u8]) -> Option<(&str, u64, HandoffMessage<'_>)> {
        let mut reader = Reader(bytes);
        if reader.byte()? != VERSION {
            return None;
        }
        let (client, request) = (reader.text()?, reader.u64()?);
        let message = match reader.byte()? {
            ASK => {
                let (discard, stamp) = (reader.byte()? != 0, Stamp::decode(reader.take(16)?)?);
                match reader.0 {
                    [] => HandoffMessage::Ask { discard, stamp },
                    claimant => HandoffMessage::AskAs { discard, stamp, claimant },
                }
            }
            ADMISSION => HandoffMessage::Admission(*Admission::ALL.get(usize::from(reader.byte()?))?),
            ASK_FOR => {
                let discard = reader.byte()? != 0;
                let stamp = Stamp::decode(reader.take(16)?)?;
                HandoffMessage::AskFor { discard, stamp, key: reader.u64()? }
            }
            GIVE if reader.byte()? == 0 => HandoffMessage::Give(None),
            GIVE => HandoffMessage::Give(Some(reader.bytes()?)),
            SETTLED => HandoffMessage::Settled,
            LATE => HandoffMessage::Late(decode_messages(&mut reader)?),
            OFFER => HandoffMessage::Offer(Offer::decode(&mut reader)?),
            OFFER_DECLINED => HandoffMessage::OfferDeclined,
            WILL => HandoffMessage::Will { due_in_ms: reader.u64()?, header: reader.bytes()? },
            WILL_ANSWER => HandoffMessage::WillAnswer { is_taken: reader.byte()? != 0 },
            WILL_CANCELLED => HandoffMessage::WillCancelled(Stamp::decode(reader.take(16)?)?),
            WILL_PUBLISHED => HandoffMessage::WillPublished {
                is_presumed: reader.byte()? != 0,
                claim: Stamp::decode(reader.take(16)?)?,
            },
            _ => return None,
        };
        Some((client, request, message))
    }
}

impl Fetching {
    /// Asks the old node for the session, or for its end.
    pub(crate) fn ask(&self, client: &str, fx: &mut impl Effects) {
        let message = HandoffMessage::Ask { discard: self.discard, stamp: self.stamp };
        fx.send_handoff(self.from, client, &message.encode(client, self.request));
    }
}

impl SessionRequest {
    pub(crate) fn answer(self, client: &str, message: &HandoffMessage<'_>, fx: &mut impl Effects) {
        fx.send_handoff(self.from, client, &message.encode(client, self.request));
    }

    /// Answers that there is no session for the node.
    pub(crate) fn refuse(self, client: &str, fx: &mut impl Effects) {
        self.answer(client, &HandoffMessage::Give(None), fx);
    }

    /// Passes the request on to the node that has the session by now.
    pub(crate) fn pass_on(self, owner: Destination, client: &str, fx: &mut impl Effects) {
        let key = fx.interest().node_key(self.from);
        let message = HandoffMessage::AskFor { key, discard: self.discard, stamp: self.stamp };
        fx.send_handoff(owner, client, &message.encode(client, self.request));
    }
}

impl Arriving {
    /// The session has ended before it was complete: tells the old node that it need not keep it.
    pub(crate) fn abandon(self, client: &str, stamp: Stamp, fx: &mut impl Effects) {
        let message = match self.step {
            ArrivingStep::Asked => HandoffMessage::Ask { discard: true, stamp },
            ArrivingStep::TakenIn | ArrivingStep::Settled => HandoffMessage::Settled,
        };
        fx.send_handoff(self.from, client, &message.encode(client, self.request));
        if let Some(request) = self.next {
            request.refuse(client, fx);
        }
    }
}

/// The client id in bytes of [`crate::Effects::send_handoff`], by which the receiving node finds the home shard.
pub fn handoff_client_id(bytes: &[u8]) -> Option<&str> {
    let mut reader = Reader(bytes);
    (reader.byte()? == VERSION).then_some(())?;
    reader.text()
}

#[cfg(test)]
mod tests {
    use mqtt::{Epoch, MessageRef, Properties, QoS};

    use super::*;

    fn session() -> MovingSession {
        let message = MessageRef {
            topic: "t",
            payload: b"x",
            properties: Properties::NONE,
            qos: QoS::AtLeastOnce,
            retain: false,
            created: Epoch(5),
            expiry: Some(1),
            publisher: b"p",
        };
        let message = message.to_message();
        MovingSession {
            created_at: 7,
            expiry_secs: 9,
            subscriptions: vec![("$share/g/a/+".to_owned(), 3), ("b".to_owned(), 1 << 4)],
            messages: vec![QueuedMessage {
                publication: Publication(4),
                group: 5,
                options: 1,
                message: message.clone(),
            }],
            inflight: vec![1, 2, 3],
            will: Some((message, 60)),
            replays: [None, Some("a/b".into())]
                .map(|after| Replay { filter: "a/#".into(), options: Options::unpack(1), after })
                .into(),
            marks: vec![Publication(8)],
            received: vec![Publication(9)],
            discards_older: true,
        }
    }

    #[test]
    fn a_decoded_session_equals_the_encoded_one_and_truncated_bytes_are_refused() {
        let given = session().give("client", 77).to_vec();
        let Some(("client", 77, HandoffMessage::Give(Some(bytes)))) = HandoffMessage::decode(&given) else {
            panic!("a session is given");
        };
        let back = MovingSession::decode(bytes).unwrap();
        assert_eq!(format!("{back:?}"), format!("{:?}", session()));
        // The first releases end behind the marks: the list of received publications (4 + 8 bytes) and a flag are missing.
        let first_release = bytes.len() - (4 + 8 + 1);
        for cut in (0..bytes.len()).filter(|cut| *cut != first_release) {
            assert!(MovingSession::decode(&bytes[..cut]).is_none(), "{cut}");
        }
        let old = MovingSession::decode(&bytes[..first_release]).unwrap();
        assert_eq!((old.marks.len(), old.received.len(), old.discards_older), (1, 0, false));
    }

    #[test]
    fn each_range_of_a_parcel_has_its_bytes() {
        let mut session = session();
        session.messages = vec![session.messages[0].clone(); 3];
        let parcel = session.give("client", 77);
        let all = parcel.to_vec();
        for (start, length) in (0..all.len()).flat_map(|start| [0, 1, 7, 90].map(|length| (start, length))) {
            assert_eq!(parcel.copy(start..start + length), all[start..all.len().min(start + length)]);
        }
    }

    #[test]
    fn decoded_handoff_messages_equal_the_encoded_ones_and_truncated_bytes_are_refused() {
        let stamp = Stamp { time: 3, node: 4 };
        for message in [
            HandoffMessage::Ask { discard: true, stamp },
            HandoffMessage::AskFor { key: 5, discard: false, stamp },
            HandoffMessage::Admission(Admission::Refuse),
            HandoffMessage::Give(None),
            HandoffMessage::Give(Some(&[1, 2])),
            HandoffMessage::Settled,
            HandoffMessage::Late(session().messages),
            HandoffMessage::Offer(Offer {
                ends_in_ms: Some(1),
                will_in_ms: None,
                bytes: 2,
                keepalive: 3,
                is_stored: true,
                header: &[4],
            }),
            HandoffMessage::OfferDeclined,
            HandoffMessage::Will { due_in_ms: 5, header: &[6] },
            HandoffMessage::WillAnswer { is_taken: true },
            HandoffMessage::WillCancelled(stamp),
            HandoffMessage::WillPublished { claim: stamp, is_presumed: true },
        ] {
            let bytes = message.encode("client", 77);
            let (client, request, back) = HandoffMessage::decode(&bytes).unwrap();
            assert_eq!((client, request, format!("{back:?}")), ("client", 77, format!("{message:?}")));
            assert_eq!(handoff_client_id(&bytes), Some("client"));
            for cut in 0..bytes.len() {
                assert!(HandoffMessage::decode(&bytes[..cut]).is_none(), "{cut}");
            }
        }
    }
}
