//! A mock driver for gateway machines in tests and fuzzers. It records the effects, and panics if one breaks the contract.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::num::NonZeroU32;

use config::Zone;
use mqtt::packet::AckKind;
use mqtt::{QoS, Reason};

use crate::datagram::{DATAGRAM_BYTES_MAX, DtlsCredential, Effects, Peer};
use crate::session::{Access, EndReason, Login, LossReason, Request, SessionId, Sessions};

/// Records the effects of a gateway. The test acts as the broker, and removes a session from `open` before ending it.
#[derive(Default)]
pub struct Recorder {
    /// The zone settings that limit the clients.
    pub zone: Zone,
    /// The sessions that have not ended.
    pub open: BTreeSet<SessionId>,
    /// The error for each new login.
    pub refusal: Option<Reason>,
    /// If true, back-pressure applies to all sessions.
    pub is_full: bool,
    /// The PSK identity of each open association that has one.
    pub identities: BTreeMap<NonZeroU32, String>,
    /// Calls to the broker.
    pub calls: Vec<(SessionId, Call)>,
    /// Datagrams to peers.
    pub sent: Vec<(Peer, Vec<u8>)>,
    /// Datagrams to unverified peers.
    pub answers: Vec<Vec<u8>>,
    /// Broadcast datagrams.
    pub broadcasts: Vec<Vec<u8>>,
}

/// A recorded call to the broker. A will is recorded as its topic and its payload.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "these are the owned forms of `Login` and `Request`")]
pub enum Call {
    Open {
        client_id: String,
        username: Option<String>,
        password: Option<Vec<u8>>,
        is_authenticated: bool,
        is_persistent: bool,
        will: Option<(String, Vec<u8>)>,
    },
    Publish {
        packet_id: u16,
        topic: String,
        payload: Vec<u8>,
        qos: QoS,
        retain: bool,
        properties: Vec<u8>,
    },
    Ack {
        kind: AckKind,
        packet_id: u16,
    },
    Subscribe {
        packet_id: u16,
        filter: String,
        qos: QoS,
        subscription_id: Option<u32>,
    },
    Unsubscribe {
        packet_id: u16,
        filter: String,
    },
    Authorize {
        packet_id: u16,
        topic: String,
        access: Access,
    },
    Ping,
    SetWill(Option<(String, Vec<u8>)>),
    Moved(SocketAddr),
    KeepSession(u32),
    Dropped {
        topic: String,
        loss: LossReason,
    },
    Close(EndReason),
}

impl Recorder {
    /// Records a login.
    pub fn log_in(&mut self, session: SessionId, login: &Login<'_>) -> Result<(), Reason> {
        self.refusal.map_or(Ok(()), Err)?;
        assert!(self.open.insert(session), "{session:?} is open already");
        let call = Call::Open {
            client_id: login.client_id.into(),
            username: login.username.map(Into::into),
            password: login.password.map(Into::into),
            is_authenticated: login.is_authenticated,
            is_persistent: login.is_persistent,
            will: login.will.map(|will| (will.topic.into(), will.payload.into())),
        };
        self.calls.push((session, call));
        Ok(())
    }
}

impl Sessions for Recorder {
    fn zone(&self) -> &Zone {
        &self.zone
    }

    fn request(&mut self, session: SessionId, request: Request<'_>) {
        let call = match request {
            Request::Publish(mqtt::packet::Publish { packet_id, topic, payload, qos, retain, properties, .. }) => {
                assert!(mqtt::topic::valid_new_name(topic, None), "{topic:?} would end the session");
                assert!(qos == QoS::AtMostOnce || packet_id != 0, "0 is no packet id");
                let properties = properties.raw().into();
                Call::Publish { packet_id, topic: topic.into(), payload: payload.into(), qos, retain, properties }
            }
            Request::Ack { kind, packet_id } => Call::Ack { kind, packet_id },
            Request::Subscribe { packet_id, filter, options, subscription_id } => {
                assert!(mqtt::topic::valid_subscription(filter), "{filter:?} would end the session");
                assert!(packet_id != 0, "0 is no packet id");
                Call::Subscribe { packet_id, filter: filter.into(), qos: options.qos, subscription_id }
            }
            Request::Unsubscribe { packet_id, filter } => Call::Unsubscribe { packet_id, filter: filter.into() },
            Request::Authorize { packet_id, topic, access } => {
                Call::Authorize { packet_id, topic: topic.into(), access }
            }
            Request::Ping => Call::Ping,
            Request::SetWill(will) => Call::SetWill(will.map(|will| (will.topic.into(), will.payload.into()))),
            Request::Moved(address) => Call::Moved(address),
            Request::KeepSession(secs) => Call::KeepSession(secs),
            Request::Dropped { topic, loss, .. } => Call::Dropped { topic: topic.into(), loss },
        };
        if self.open.contains(&session) {
            self.calls.push((session, call));
        }
    }

    fn has_capacity(&mut self, _: SessionId) -> bool {
        !self.is_full
    }

    fn close(&mut self, session: SessionId, end: EndReason) {
        if self.open.remove(&session) {
            self.calls.push((session, Call::Close(end)));
        }
    }
}

impl Effects for Recorder {
    fn open(&mut self, session: SessionId, _: &Peer, login: &Login<'_>) -> Result<(), Reason> {
        self.log_in(session, login)
    }

    fn reopen(
        &mut self,
        session: SessionId,
        peer: &Peer,
        proof: Option<&DtlsCredential>,
        login: &Login<'_>,
    ) -> Result<(), Reason> {
        assert_eq!(peer.credential.is_some(), proof.is_some(), "the login would lack its identity");
        self.log_in(session, login)
    }

    fn dtls_credential(&mut self, peer: &Peer) -> Option<DtlsCredential> {
        let name = self.identities.get(&peer.association?)?;
        Some(DtlsCredential { name: name.clone(), bytes: name.clone().into() })
    }

    fn local_address(&self, _: &Peer) -> SocketAddr {
        ([0, 0, 0, 0], 5683).into()
    }

    fn best_matching_listener(&mut self, _: &Peer, _: SocketAddr) -> Option<u8> {
        Some(0)
    }

    fn move_session(&mut self, session: SessionId, peer: &Peer) {
        self.request(session, Request::Moved(peer.address()));
    }

    fn send(&mut self, to: &Peer, datagram: &[u8]) {
        assert!(datagram.len() <= DATAGRAM_BYTES_MAX, "{} bytes fit no datagram", datagram.len());
        self.sent.push((*to, datagram.into()));
    }

    fn answer_unverified(&mut self, datagram: &[u8]) {
        self.answers.push(datagram.into());
    }

    fn broadcast(&mut self, datagram: &[u8]) {
        self.broadcasts.push(datagram.into());
    }
}

impl crate::stomp::Effects for Recorder {
    fn sessions(&mut self) -> &mut dyn Sessions {
        self
    }

    fn open(&mut self, session: SessionId, login: &Login<'_>) -> Result<(), Reason> {
        self.log_in(session, login)
    }
}
