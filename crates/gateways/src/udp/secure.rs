//! The DTLS state of one listener: its settings, its counters, and the sessions that keep its associations open (decisions/gateways.md#dtls).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use broker::Pressure;
use mqtt::Now;
use net::dtls::{AssociationId, AssociationInfo, Event, EvictionClass, Server};
use net::tls::listener::ServerTls;
use node::Node;
use node::listeners::GatewayListener;
use platform::Clock;
use protocols::session::{Request, SessionId, Sessions};

/// Maximum time that one loop iteration spends on handshakes. The datagrams of established devices wait meanwhile.
const HANDSHAKE_BUDGET: Duration = Duration::from_millis(1);
/// Maximum number of associations without a session that each sweep closes while the node is short of memory.
const SHED_MAX: usize = 256;

pub struct DtlsListener {
    pub server: Server,
    node: Arc<Node>,
    listener: Arc<GatewayListener>,
    associations: BTreeMap<SessionId, AssociationId>,
    /// The sessions that have logged in. A CoAP device can have several.
    connected: BTreeSet<(AssociationId, SessionId)>,
}

impl DtlsListener {
    pub fn new(node: Arc<Node>, listener: Arc<GatewayListener>) -> DtlsListener {
        DtlsListener {
            server: Server::default(),
            node,
            listener,
            associations: BTreeMap::new(),
            connected: BTreeSet::new(),
        }
    }

    /// Runs the DTLS handshakes and timers for one iteration of the event loop.
    pub fn run_handshakes_and_timers(&mut self, now: Now) {
        if self.server.has_backlog() {
            let tls = self.listener.current_rules().tls.as_ref().and_then(|tls| tls.load_full());
            let context = match tls.as_deref() {
                Some(ServerTls::Datagram(context)) => Some(context),
                _ => None,
            };
            self.server.advance_handshakes(context, HANDSHAKE_BUDGET, now.0);
        }
        if self.server.wake_at().is_some_and(|at| at <= now.0) {
            self.server.handle_timeouts(self.listener.current_rules().handshake_timeout, now.0);
            if self.node.memory_pressure() > Pressure::None {
                self.server.free_memory(SHED_MAX);
            }
        }
    }

    /// Returns a device with its next decrypted datagram, or with `None` if it has just completed a handshake. Handles other
    /// events itself.
    pub fn next_decrypted(&mut self, sessions: &mut dyn Sessions) -> Option<(AssociationInfo, Option<Vec<u8>>)> {
        loop {
            match self.server.next_event()? {
                Event::Data(device, text) => return Some((device, Some(text))),
                Event::Moved(id, to) => {
                    self.sessions_of_association(id).for_each(|user| sessions.request(user, Request::Moved(to)))
                }
                Event::Established(device, weak) => {
                    self.node.count_gateway_handshake();
                    for kind in self.listener.current_rules().weak_tls.take_due_warnings(weak, Clock::epoch().0) {
                        tracing::warn!(peer = %device.origin.remote, kind, "a client's TLS is out of date");
                    }
                    return Some((device, None));
                }
                Event::Failed(peer, error) => {
                    self.node.count_failed_gateway_handshake();
                    tracing::warn!(%peer, listener = self.listener.current_rules().id.as_str(), %error, "a TLS handshake failed");
                }
            }
        }
    }

    /// Records which association a session uses.
    pub fn attach(&mut self, session: SessionId, id: AssociationId) {
        self.associations.insert(session, id);
    }

    /// Marks the association of a session that has logged in as in use, if the association belongs to this listener.
    pub fn mark_in_use(&mut self, session: SessionId) {
        if let Some(&id) = self.associations.get(&session) {
            self.connected.insert((id, session));
            self.server.set_eviction_class(id, EvictionClass::InUse, self.node.now().0);
        }
    }

    /// Forgets a session. If its DTLS association has no other session, that association gets the given eviction class.
    pub fn detach(&mut self, session: SessionId, standing: EvictionClass) {
        if let Some(id) = self.associations.remove(&session)
            && self.connected.remove(&(id, session))
            && self.sessions_of_association(id).next().is_none()
        {
            self.server.set_eviction_class(id, standing, self.node.now().0);
        }
    }

    fn sessions_of_association(&self, id: AssociationId) -> impl Iterator<Item = SessionId> {
        self.connected.range((id, SessionId(0))..=(id, SessionId(u32::MAX))).map(|(_, session)| *session)
    }
}
