//! The DTLS of one listener: its settings, its counters, and the sessions that keep its associations (ADR 0056).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use broker::Pressure;
use mqtt::Now;
use net::dtls::{AssociationId, Device, Event, Server, Standing};
use net::tls::listener::ServerTls;
use node::Node;
use node::listeners::GatewayListener;
use platform::Clock;
use protocols::session::{Request, SessionId, Sessions};

/// The time of a turn for handshakes. The datagrams of established devices wait meanwhile.
const HANDSHAKE_BUDGET: Duration = Duration::from_millis(1);
/// Associations without a session that each sweep closes while the node is short of memory.
const SHED_MAX: usize = 256;

pub struct Secure {
    pub server: Server,
    node: Arc<Node>,
    listener: Arc<GatewayListener>,
    associations: BTreeMap<SessionId, AssociationId>,
    /// The sessions that have logged in. A CoAP device can have several.
    connected: BTreeSet<(AssociationId, SessionId)>,
}

impl Secure {
    pub fn new(node: Arc<Node>, listener: Arc<GatewayListener>) -> Secure {
        Secure {
            server: Server::default(),
            node,
            listener,
            associations: BTreeMap::new(),
            connected: BTreeSet::new(),
        }
    }

    /// Runs the handshakes and the timers of one turn.
    pub fn turn(&mut self, now: Now) {
        if self.server.has_backlog() {
            let tls = self.listener.current().tls.as_ref().and_then(|tls| tls.load_full());
            let context = match tls.as_deref() {
                Some(ServerTls::Datagram(context)) => Some(context),
                _ => None,
            };
            self.server.shake_hands(context, HANDSHAKE_BUDGET, now.0);
        }
        if self.server.wake_at().is_some_and(|at| at <= now.0) {
            self.server.expire(self.listener.current().handshake_timeout, now.0);
            if self.node.shared.memory.pressure() > Pressure::None {
                self.server.shed(SHED_MAX);
            }
        }
    }

    /// Returns the next datagram for the machine, or a device without one after its handshake. Handles the events before it.
    pub fn next_text(&mut self, sessions: &mut dyn Sessions) -> Option<(Device, Option<Vec<u8>>)> {
        loop {
            match self.server.next_event()? {
                Event::Data(device, text) => return Some((device, Some(text))),
                Event::Moved(id, to) => {
                    self.users(id).for_each(|user| sessions.request(user, Request::Moved(to)))
                }
                Event::Established(device, weak) => {
                    self.node.shared.gateway_traffic.lock().tls_handshakes += 1;
                    for kind in self.listener.current().weak_tls.due(weak, Clock::epoch().0) {
                        tracing::warn!(peer = %device.origin.remote, kind, "a client's TLS is out of date");
                    }
                    return Some((device, None));
                }
                Event::Failed(peer, error) => {
                    self.node.shared.gateway_traffic.lock().tls_failures += 1;
                    tracing::warn!(%peer, listener = self.listener.current().id.as_str(), %error, "a TLS handshake failed");
                }
            }
        }
    }

    /// Notes the association of a session.
    pub fn attach(&mut self, session: SessionId, id: AssociationId) {
        self.associations.insert(session, id);
    }

    /// Keeps the association of a session that has logged in, if it is one of this listener.
    pub fn keep(&mut self, session: SessionId) {
        if let Some(&id) = self.associations.get(&session) {
            self.connected.insert((id, session));
            self.server.set_standing(id, Standing::InUse, self.node.shared.clock.now().0);
        }
    }

    /// Forgets a session. Its association gets this standing if it has no other.
    pub fn detach(&mut self, session: SessionId, standing: Standing) {
        if let Some(id) = self.associations.remove(&session)
            && self.connected.remove(&(id, session))
            && self.users(id).next().is_none()
        {
            self.server.set_standing(id, standing, self.node.shared.clock.now().0);
        }
    }

    fn users(&self, id: AssociationId) -> impl Iterator<Item = SessionId> {
        self.connected.range((id, SessionId(0))..=(id, SessionId(u32::MAX))).map(|(_, session)| *session)
    }
}
