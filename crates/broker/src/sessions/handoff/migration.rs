//! A session in transit to another node: its bytes, and the messages that the two nodes exchange while it moves. The
//! steps are in `handoff.rs`. Every message begins with a version and names the client and the request. Numbers are
//! big endian.

use cluster::{ByteReader, Stamp};
use model::ownership::TakeoverDecision;
use model::routing::frame::{PublicationId, put_bytes, put_text};
use model::{ByteChain, Destination, Options};
use mqtt::Message;

use crate::Effects;
use crate::clients::mailbox::{QueuedMessage, RetainedReplay};
use crate::sessions::transit::{ArrivingSession, ArrivingStep, FetchingSession, SessionRequest};

const VERSION: u8 = 1;
const ASK: u8 = 1;
const GIVE: u8 = 2;
const SETTLED: u8 = 3;
const LATE: u8 = 4;
const ASK_FOR: u8 = 5;
// The following kinds are sent only to nodes that have agreed to receive sessions (decisions/sessions.md#sessions-move-without-their-clients).
const OFFER: u8 = 6;
const OFFER_DECLINED: u8 = 7;
const WILL: u8 = 8;
const WILL_ANSWER: u8 = 9;
const WILL_CANCELLED: u8 = 10;
const WILL_PUBLISHED: u8 = 11;
const STORING: u8 = 19;
// This kind is sent only to a node that has asked about the owner of a session.
const ADMISSION: u8 = 20;

/// Stands for a timer that is not set.
const NO_TIMER: u64 = u64::MAX;

/// The part of a session that outlives its connection.
#[derive(Debug, Default)]
pub(crate) struct MovingSession {
    /// The creation time of the session, in milliseconds since 1970.
    pub(crate) created_at: u64,
    /// Seconds that the session outlives its connection; `u32::MAX`: it does not expire.
    pub(crate) expiry_secs: u32,
    /// Filters as the client wrote them (with `$share/…`, `$exclusive/…`), with their options.
    pub(crate) subscriptions: Vec<(String, u32)>,
    /// Messages of the mailbox, in order.
    pub(crate) messages: Vec<QueuedMessage>,
    /// The inflight window, in the encoding of the crate `mqtt`.
    pub(crate) inflight: Vec<u8>,
    /// The will and the seconds of its delay.
    pub(crate) will: Option<(Message, u32)>,
    /// Pending deliveries of retained messages to the session's subscriptions.
    pub(crate) replays: Vec<RetainedReplay>,
    /// The last publication id that the old node has seen from each shard, see [`crate::routing::publication_marks`].
    pub(crate) marks: Vec<PublicationId>,
    /// See [`crate::sessions::handoff::dedup::MigrationDedup::received_publications`].
    pub(crate) received: Vec<PublicationId>,
    /// See [`crate::clients::client::LatestConnection::discards_older`].
    pub(crate) discards_older: bool,
}

impl MovingSession {
    /// Encodes the session as a [`HandoffMessage::Give`].
    pub(crate) fn encode_as_handoff(&self, client: &str, request: u64) -> ByteChain {
        let mut chain = ByteChain::from(HandoffMessage::Give(Some(&[])).encode(client, request));
        let start = chain.size();
        self.encode(&mut chain);
        let length = (chain.size() - start) as u32;
        chain.own[start - size_of::<u32>()..start].copy_from_slice(&length.to_be_bytes());
        chain
    }

    fn encode(&self, chain: &mut ByteChain) {
        let out = &mut chain.own;
        out.push(VERSION);
        out.extend_from_slice(&self.created_at.to_be_bytes());
        out.extend_from_slice(&self.expiry_secs.to_be_bytes());
        out.extend_from_slice(&(self.subscriptions.len() as u32).to_be_bytes());
        for (filter, options) in &self.subscriptions {
            put_text(out, filter);
            out.extend_from_slice(&options.to_be_bytes());
        }
        encode_messages(chain, &self.messages);
        let out = &mut chain.own;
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
        for RetainedReplay { filter, options, after } in &self.replays {
            put_text(out, filter);
            out.extend_from_slice(&options.pack().to_be_bytes());
            // An empty text stands for `None`, as no topic is empty.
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
        let mut reader = ByteReader(bytes);
        if reader.byte()? != VERSION {
            return None;
        }
        let mut session =
            MovingSession { created_at: reader.u64()?, expiry_secs: reader.u32()?, ..MovingSession::default() };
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
            session.replays.push(RetainedReplay { filter, options, after: (!after.is_empty()).then(|| after.into()) });
        }
        for _ in 0..reader.u32()? {
            session.marks.push(PublicationId(reader.u64()?));
        }
        for _ in 0..reader.u32()? {
            session.received.push(PublicationId(reader.u64()?));
        }
        session.discards_older = reader.byte()? != 0;
        // Bytes that a later release appends are skipped.
        Some(session)
    }
}

fn encode_messages(chain: &mut ByteChain, messages: &[QueuedMessage]) {
    chain.own.extend_from_slice(&(messages.len() as u32).to_be_bytes());
    for queued in messages {
        let out = &mut chain.own;
        out.extend_from_slice(&queued.publication.0.to_be_bytes());
        out.extend_from_slice(&queued.group.to_be_bytes());
        out.extend_from_slice(&queued.options.to_be_bytes());
        chain.put_message(&queued.message);
    }
}

fn decode_messages(reader: &mut ByteReader<'_>) -> Option<Vec<QueuedMessage>> {
    let mut messages = Vec::new();
    for _ in 0..reader.u32()? {
        let publication = PublicationId(reader.u64()?);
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
    /// Requests the session of a client that has connected to the sender with the ownership claim `stamp`. With `discard`,
    /// the session must end instead of moving. `claimant` is an encoded [`model::ownership::Claimant`], or empty.
    Ask {
        discard: bool,
        stamp: Stamp,
        claimant: &'a [u8],
    },
    /// Says whether the client may take over the session. It answers an `Ask` that only queries the session's owner.
    /// The bytes are the encoded [`model::ownership::OwnedSubscriptions`], or empty.
    Admission(TakeoverDecision, &'a [u8]),
    /// A session request that is passed on for the node with this key. That node asked the sender, but the sender had
    /// already handed the session to the receiver.
    AskFor {
        key: u64,
        discard: bool,
        stamp: Stamp,
    },
    /// The encoded session; `None` if the sender has no such session.
    Give(Option<&'a [u8]>),
    /// The new node still waits for a data lane or its disk, so the old node has to keep the session.
    Storing,
    /// All nodes send messages for the session to its new node now.
    Settled,
    /// Messages that reached the old node before all nodes knew the session's new routes.
    Late(Vec<QueuedMessage>),
    /// Invites the receiver to ask for a session whose client is absent.
    Offer(SessionOffer<'a>),
    OfferDeclined,
    /// The will of an evicted client, in a [`crate::sessions::header::SessionHeader`]. The sending node is shutting down.
    Will {
        due_in_ms: u64,
        header: &'a [u8],
    },
    WillAnswer {
        is_taken: bool,
    },
    /// The client has reconnected with this ownership claim while its will was in transit.
    WillCancelled(Stamp),
    /// The client's will was published on the other side of a network split, although the client was still connected with
    /// this ownership claim.
    WillPublished {
        claim: Stamp,
        /// True if the will was published only because the receiving node seemed to be lost.
        is_presumed: bool,
    },
}

/// The details of an offline session that a node offers to another node. In other handoffs the CONNECT supplies them. Timers
/// are relative, as node clocks may differ.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SessionOffer<'a> {
    pub(crate) ends_in_ms: Option<u64>,
    /// Milliseconds until the will is published; `None` if the session has no will that may be published.
    pub(crate) will_in_ms: Option<u64>,
    /// The total size of the session's messages.
    pub(crate) bytes: u64,
    pub(crate) keepalive: u16,
    pub(crate) is_stored: bool,
    /// An encoded [`crate::sessions::header::SessionHeader`].
    pub(crate) header: &'a [u8],
    /// An encoded [`model::access::Grant`], or nothing.
    pub(crate) grant: &'a [u8],
}

impl<'a> SessionOffer<'a> {
    fn encode(&self, out: &mut Vec<u8>) {
        for number in [self.ends_in_ms.unwrap_or(NO_TIMER), self.will_in_ms.unwrap_or(NO_TIMER), self.bytes] {
            out.extend_from_slice(&number.to_be_bytes());
        }
        out.extend_from_slice(&self.keepalive.to_be_bytes());
        out.push(u8::from(self.is_stored));
        put_bytes(out, self.header);
        out.extend_from_slice(self.grant);
    }

    fn decode(reader: &mut ByteReader<'a>) -> Option<SessionOffer<'a>> {
        let timer = |ms: u64| (ms != NO_TIMER).then_some(ms);
        Some(SessionOffer {
            ends_in_ms: timer(reader.u64()?),
            will_in_ms: timer(reader.u64()?),
            bytes: reader.u64()?,
            keepalive: reader.u16()?,
            is_stored: reader.byte()? != 0,
            header: reader.bytes()?,
            grant: reader.0,
        })
    }
}

impl HandoffMessage<'_> {
    pub(crate) fn encode(&self, client: &str, request: u64) -> Vec<u8> {
        let mut out = vec![VERSION];
        put_text(&mut out, client);
        out.extend_from_slice(&request.to_be_bytes());
        match self {
            HandoffMessage::Ask { discard, stamp, claimant } => {
                out.extend_from_slice(&[ASK, u8::from(*discard)]);
                out.extend_from_slice(&stamp.encode());
                out.extend_from_slice(claimant);
            }
            HandoffMessage::Admission(admission, subscriptions) => {
                out.extend_from_slice(&[ADMISSION, *admission as u8]);
                out.extend_from_slice(subscriptions);
            }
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
            HandoffMessage::Storing => out.push(STORING),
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
            HandoffMessage::WillAnswer { is_taken } => out.extend_from_slice(&[WILL_ANSWER, u8::from(*is_taken)]),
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
                let mut chain = ByteChain::from(out);
                encode_messages(&mut chain, messages);
                return chain.to_vec();
            }
        }
        out
    }

    /// `request` is 0 for a message that belongs to none.
    pub(crate) fn send(&self, peer: Destination, client: &str, request: u64, fx: &mut impl Effects) {
        fx.send_handoff(peer, client, &self.encode(client, request));
    }

    /// Returns the client id, the request and the message. `None`: the bytes are malformed.
    pub(crate) fn decode(bytes: &[u8]) -> Option<(&str, u64, HandoffMessage<'_>)> {
        let mut reader = ByteReader(bytes);
        if reader.byte()? != VERSION {
            return None;
        }
        let (client, request) = (reader.text()?, reader.u64()?);
        let message = match reader.byte()? {
            ASK => {
                let (discard, stamp) = (reader.byte()? != 0, Stamp::decode(reader.take(16)?)?);
                HandoffMessage::Ask { discard, stamp, claimant: reader.0 }
            }
            ADMISSION => HandoffMessage::Admission(*TakeoverDecision::ALL.get(usize::from(reader.byte()?))?, reader.0),
            ASK_FOR => {
                let discard = reader.byte()? != 0;
                let stamp = Stamp::decode(reader.take(16)?)?;
                HandoffMessage::AskFor { discard, stamp, key: reader.u64()? }
            }
            GIVE if reader.byte()? == 0 => HandoffMessage::Give(None),
            GIVE => HandoffMessage::Give(Some(reader.bytes()?)),
            STORING => HandoffMessage::Storing,
            SETTLED => HandoffMessage::Settled,
            LATE => HandoffMessage::Late(decode_messages(&mut reader)?),
            OFFER => HandoffMessage::Offer(SessionOffer::decode(&mut reader)?),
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

impl FetchingSession {
    /// Asks the old node to hand over the session, or to discard it.
    pub(crate) fn send_request(&self, client: &str, fx: &mut impl Effects) {
        // Name the client, so that the old node discards the session of another tenant. An empty claimant means no check.
        let resuming = self.waiting.as_ref().filter(|_| !self.discard);
        let claimant = &resuming.map(|waiting| waiting.pending.as_tenant(|it| it.encode())).unwrap_or_default();
        let message = HandoffMessage::Ask { discard: self.discard, stamp: self.stamp, claimant };
        message.send(self.from, client, self.request, fx);
    }
}

impl SessionRequest {
    pub(crate) fn answer(self, client: &str, message: &HandoffMessage<'_>, fx: &mut impl Effects) {
        message.send(self.from, client, self.request, fx);
    }

    /// Answers that this node has no session for the requesting node.
    pub(crate) fn refuse(self, client: &str, fx: &mut impl Effects) {
        self.answer(client, &HandoffMessage::Give(None), fx);
    }

    /// Passes the request on to the node that has the session by now.
    pub(crate) fn forward_to(self, owner: Destination, client: &str, fx: &mut impl Effects) {
        let key = fx.interest().node_key(self.from);
        let message = HandoffMessage::AskFor { key, discard: self.discard, stamp: self.stamp };
        message.send(owner, client, self.request, fx);
    }
}

impl ArrivingSession {
    /// Tells the old node that it need not keep the session, because the session has ended before the handoff was complete.
    pub(crate) fn abandon(self, client: &str, stamp: Stamp, fx: &mut impl Effects) {
        let message = match self.step {
            ArrivingStep::Asked => HandoffMessage::Ask { discard: true, stamp, claimant: &[] },
            ArrivingStep::TakenIn | ArrivingStep::Settled => HandoffMessage::Settled,
        };
        message.send(self.from, client, self.request, fx);
        if let Some(request) = self.next {
            request.refuse(client, fx);
        }
    }
}

/// The client id in bytes of [`crate::PeerEffects::send_handoff`], by which the receiving node finds the home shard.
pub fn handoff_client_id(bytes: &[u8]) -> Option<&str> {
    let mut reader = ByteReader(bytes);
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
                publication: PublicationId(4),
                group: 5,
                options: 1,
                message: message.clone(),
            }],
            inflight: vec![1, 2, 3],
            will: Some((message, 60)),
            replays: [None, Some("a/b".into())]
                .map(|after| RetainedReplay { filter: "a/#".into(), options: Options::unpack(1), after })
                .into(),
            marks: vec![PublicationId(8)],
            received: vec![PublicationId(9)],
            discards_older: true,
        }
    }

    #[test]
    fn a_decoded_session_equals_the_encoded_one_and_truncated_bytes_are_refused() {
        let given = session().encode_as_handoff("client", 77).to_vec();
        let Some(("client", 77, HandoffMessage::Give(Some(bytes)))) = HandoffMessage::decode(&given) else {
            panic!("a session is given");
        };
        let back = MovingSession::decode(bytes).unwrap();
        assert_eq!(format!("{back:?}"), format!("{:?}", session()));
        for cut in 0..bytes.len() {
            assert!(MovingSession::decode(&bytes[..cut]).is_none(), "{cut}");
        }
    }

    #[test]
    fn each_range_of_a_chain_has_its_bytes() {
        let mut session = session();
        session.messages = vec![session.messages[0].clone(); 3];
        let chain = session.encode_as_handoff("client", 77);
        let all = chain.to_vec();
        for (start, length) in (0..all.len()).flat_map(|start| [0, 1, 7, 90].map(|length| (start, length))) {
            assert_eq!(chain.copy_range(start..start + length), all[start..all.len().min(start + length)]);
        }
    }

    #[test]
    fn decoded_handoff_messages_equal_the_encoded_ones_and_truncated_bytes_are_refused() {
        let stamp = Stamp { time: 3, node: 4 };
        for message in [
            HandoffMessage::Ask { discard: true, stamp, claimant: &[] },
            HandoffMessage::AskFor { key: 5, discard: false, stamp },
            HandoffMessage::Admission(TakeoverDecision::Refuse, &[]),
            HandoffMessage::Give(None),
            HandoffMessage::Give(Some(&[1, 2])),
            HandoffMessage::Storing,
            HandoffMessage::Settled,
            HandoffMessage::Late(session().messages),
            HandoffMessage::Offer(SessionOffer {
                ends_in_ms: Some(1),
                will_in_ms: None,
                bytes: 2,
                keepalive: 3,
                is_stored: true,
                header: &[4],
                grant: &[],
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
