//! New settings for the listeners of a running node, in two steps (decisions/management.md#changes-in-two-phases).

use std::sync::Arc;
use std::sync::atomic::Ordering;

use config::{ListenAddress, Settings};
use net::listen;
use parking_lot::Mutex;
use tokio::sync::OwnedMutexGuard;

use super::entry::{
    BoundSockets, ListenerEntry, ListenerState, bind, bind_replacement_sockets, describe_bind_error, quic_port,
};
use super::gateway::GatewayListener;
use super::settings::{addresses_overlap, build_listener, have_address_conflict, invalid_gateways, routing_quotas};
use super::tls::ListenerTlsState;
use super::{GenerationState, Listeners, crl, quic};
use crate::alarms::AlarmKind;
use crate::control::message::{AlarmCommand, ControlHandle};
use crate::listener::Listener;
use crate::shard::message::{ListenerGeneration, ShardCommand, ShardHandle};

/// A prepared change of all listeners, with their certificates and new sockets. Dropping it changes nothing.
pub(crate) struct ListenerChange {
    listeners: Arc<Listeners>,
    settings: Arc<Settings>,
    shards: Vec<ShardHandle>,
    next: GenerationState,
    entries: Vec<(Arc<ListenerEntry>, SocketChange)>,
    changing: OwnedMutexGuard<GenerationState>,
}

/// Describes which sockets a listener has after a change of settings.
enum SocketChange {
    /// The listener keeps its sockets, or stays closed.
    Same,
    New(BoundSockets),
    /// This node already listens on the address. The new sockets are bound only at the commit, because sockets of a dry run
    /// would take clients from the running listener.
    Shared,
}

impl ListenerChange {
    /// # Errors
    /// Returns a message for each listener whose new settings cannot be applied. A fault that already existed is not an
    /// error.
    pub async fn prepare(
        listeners: Arc<Listeners>,
        settings: Arc<Settings>,
        shards: Vec<ShardHandle>,
    ) -> Result<ListenerChange, Vec<String>> {
        let changing = listeners.changing.clone().lock_owned().await;
        let next = GenerationState {
            generation: changing.generation + 1,
            quotas: routing_quotas(&settings, &changing.quotas),
        };
        let mut change = ListenerChange { listeners, settings, shards, next, entries: Vec::new(), changing };
        let known = change.listeners.invalid_gateways.lock().clone();
        let invalid = invalid_gateways(&change.settings).into_iter();
        let mut faults: Vec<String> =
            invalid.filter(|(plugin, _)| known.iter().all(|it| it.0 != *plugin)).map(|(_, why)| why).collect();
        for from in change.settings.all_listeners() {
            match change.prepare_listener(from).await {
                Ok(entry) => change.entries.push(entry),
                Err(why) => faults.push(format!("{} listener on {}: {why}", from.full_name(), from.address)),
            }
        }
        if faults.is_empty() { Ok(change) } else { Err(faults) }
    }

    async fn prepare_listener(&self, from: &config::Listener) -> Result<(Arc<ListenerEntry>, SocketChange), String> {
        let before = self.listeners.find(&from.full_name()).ok();
        let unmoved = before.as_deref().filter(|before| before.listener.address == from.address);
        let is_rival = |other: &&config::Listener| have_address_conflict(from, other);
        if let (None, Some(rival)) = (unmoved, self.settings.all_listeners().find(is_rival)) {
            return Err(format!("{} has this address too", rival.full_name()));
        }
        let tls = self.prepare_tls(from, before.as_ref().and_then(|before| before.tls.as_ref())).await?;
        let current = tls.as_ref().map(|tls| tls.current.clone());
        let mut listener = build_listener(&self.settings, from, current, &self.next.quotas, self.shards.len());
        listener.generation = self.next.generation;
        let state = match &before {
            Some(before) => {
                listener.counts = before.listener.counts.clone();
                listener.weak_tls = before.listener.weak_tls.clone();
                before.state.clone()
            }
            None => Arc::new(Mutex::new(ListenerState::Bound(BoundSockets::default()))),
        };
        let quic = match unmoved {
            Some(before) => before.quic.clone(),
            None => quic_port(from)?.map(|port| self.reuse_quic_port_or(port)).transpose()?,
        };
        let listener = Arc::new(listener);
        let gateway = unmoved.map_or_else(|| GatewayListener::new(from, &listener), |it| it.gateway.clone());
        let entry = ListenerEntry { listener, tls, quic, gateway, state };
        let sockets = if needs_sockets(&entry, unmoved) { self.bind(&entry) } else { Ok(SocketChange::Same) };
        Ok((Arc::new(entry), sockets.map_err(|why| describe_bind_error(&why, &from.address))?))
    }

    async fn prepare_tls(
        &self,
        from: &config::Listener,
        before: Option<&Arc<ListenerTlsState>>,
    ) -> Result<Option<Arc<ListenerTlsState>>, String> {
        if before.is_some_and(|before| Some(&*before.from.lock()) == from.tls.as_ref()) {
            return Ok(before.cloned());
        }
        let Some(tls) = ListenerTlsState::new(from)? else { return Ok(None) };
        crl::preload_crls(&tls, before.map(Arc::as_ref), self.settings.revocation.limit).await?;
        if let Some((new, old)) = tls.settings().stapled.zip(before.and_then(|it| it.settings().stapled)) {
            new.staple.inherit_response(&old.staple);
        }
        tls.reload().await?;
        Ok(Some(tls))
    }

    /// Returns the existing QUIC port with the same address, if there is one, otherwise `new`.
    fn reuse_quic_port_or(&self, new: Arc<quic::QuicPort>) -> Result<Arc<quic::QuicPort>, String> {
        let mut ports = self.listeners.quic_ports().into_iter();
        match ports.find(|port| port.is_bound() && listen::addresses_conflict(port.address, new.address)) {
            None => Ok(new),
            Some(port) if port.address == new.address => Ok(port),
            Some(port) => {
                Err(format!("QUIC still uses {}. Choose another port, or remove the listener first", port.address))
            }
        }
    }

    fn bind(&self, entry: &ListenerEntry) -> std::io::Result<SocketChange> {
        let address = &entry.listener.address;
        let has_it = |own: Arc<ListenerEntry>| {
            own.gateway.is_some() == entry.gateway.is_some()
                && own.listener.protocol.is_over_udp() == entry.listener.protocol.is_over_udp()
                && own.is_running()
                && addresses_overlap(&own.listener.address, address)
        };
        if let Some(port) = &entry.gateway {
            // If a running gateway still has the port, only check the IP. `bind_gateways` binds the port after that gateway
            // stops.
            let outcome = if self.listeners.entries().any(has_it) { port.check_ip() } else { port.bind() };
            return outcome.map(|()| SocketChange::New(BoundSockets::default()));
        }
        match (&entry.quic, address) {
            (Some(port), _) => port.bind().map(|()| SocketChange::New(BoundSockets::default())),
            _ if !self.listeners.entries().any(has_it) => {
                bind(&entry.listener, self.shards.len()).map(SocketChange::New)
            }
            (None, ListenAddress::Socket(address)) => {
                listen::check_reuse_port_bind(*address).map(|()| SocketChange::Shared)
            }
            (None, ListenAddress::Path(_)) => Ok(SocketChange::Shared),
        }
    }

    /// Applies the new listeners, and returns when all clients have their new rules. New sockets open before old ones close.
    /// The shards must already have the new zones, because offline sessions need them.
    pub async fn commit(self, control: &ControlHandle) {
        let ListenerChange { listeners, settings, shards, next, entries, mut changing } = self;
        *changing = next;
        let (faults, mut ports) = (listeners.faults(), listeners.quic_ports());
        let before = listeners.all.send_replace(entries.iter().map(|(entry, _)| entry.clone()).collect());
        ports.retain(|port| !entries.iter().flat_map(|(entry, _)| &entry.quic).any(|it| Arc::ptr_eq(it, port)));
        *listeners.retired.lock() = ports;
        *listeners.invalid_gateways.lock() = invalid_gateways(&settings);
        for (entry, sockets) in entries {
            install_sockets(&entry, sockets, &shards).await;
            if listeners.is_serving.load(Ordering::Relaxed) {
                entry.open_if_bound(&listeners.quic, &shards);
            }
        }
        for old in before {
            let id = &old.listener.id;
            if listeners.find(id).is_err() {
                tracing::info!(listener = %id, clients = old.listener.open_connection_count(), "a listener was removed");
                old.close(ListenerState::Stopped, &shards).await;
                control.deactivate_alarm(AlarmKind::ListenerStopped.of(id));
            } else if let Some(port) = &old.quic {
                port.close(&old.listener);
            }
        }
        if listeners.faults() != faults {
            control.tell(AlarmCommand::ListenerFaults(listeners.faults()));
        }
        listeners.news.notify_one();
        let listeners = listeners.all_with_status().map(|(listener, _)| listener).collect();
        let generation = ListenerGeneration { number: changing.generation, listeners };
        apply_settings_to_clients(Arc::new(generation), &shards).await;
    }
}

/// Returns whether a listener needs new sockets. `unmoved` is its previous version, if the address has not changed.
fn needs_sockets(entry: &ListenerEntry, unmoved: Option<&ListenerEntry>) -> bool {
    let options = |it: &Listener| (it.backlog, it.nodelay, it.recv_buffer_bytes, it.send_buffer_bytes);
    let has_certificates = entry.tls.as_ref().is_none_or(|tls| tls.current.load().is_some());
    match (&*entry.state.lock(), unmoved) {
        (ListenerState::Stopped, _) | (ListenerState::PortTaken(_), Some(_)) => false,
        (ListenerState::BadFiles(_), _) | (_, None) => has_certificates,
        // A QUIC port must be opened again to apply new rules.
        (_, Some(before)) => entry.quic.is_some() || options(&before.listener) != options(&entry.listener),
    }
}

async fn install_sockets(entry: &ListenerEntry, sockets: SocketChange, shards: &[ShardHandle]) {
    entry.gateway.iter().for_each(|port| port.update_rules(&entry.listener));
    let bound = match sockets {
        SocketChange::Same => return,
        SocketChange::New(bound) => Ok(bound),
        SocketChange::Shared => bind_replacement_sockets(&entry.listener, shards.len()),
    };
    match bound {
        Ok(bound) => *entry.state.lock() = ListenerState::Bound(bound),
        Err(why) => {
            entry.close(entry.state_after_error(describe_bind_error(&why, &entry.listener.address)), shards).await
        }
    }
}

/// Applies the new listener settings to all connected clients, in short steps so that the shards keep serving in between.
async fn apply_settings_to_clients(generation: Arc<ListenerGeneration>, shards: &[ShardHandle]) {
    shards.iter().for_each(|shard| shard.tell(ShardCommand::Renew(generation.clone())));
    let mut has_more = true;
    while std::mem::take(&mut has_more) {
        let answers: Vec<_> = shards.iter().map(|shard| shard.ask(ShardCommand::RenewSome)).collect();
        for answer in answers {
            has_more |= answer.await == Ok(true);
        }
    }
}
