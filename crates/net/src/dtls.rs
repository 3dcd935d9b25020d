//! The server side of DTLS 1.2 (RFC 6347), without sockets (decisions/gateways.md#dtls). OpenSSL performs handshakes and protects records.
//! This module has the cookies, the limits and the routing of datagrams to their associations.

mod associations;
pub mod cookie;
mod engine;
mod eviction;
#[cfg(test)]
mod fuzz;
mod handshakes;
mod output;
pub mod record;
mod roaming;
mod secret;
#[cfg(test)]
mod tests;

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use openssl::ssl::SslContext;

use crate::tls::identity::Credential;
use crate::udp::UdpPath;
use associations::Associations;
pub use associations::EvictionClass;
use handshakes::Handshakes;
use output::Output;
pub use output::{AssociationId, AssociationInfo, Event};
use record::{ClientHello, Record};

/// Interval in milliseconds between two timeout checks: first while handshakes are in progress, then while there are none.
const SWEEP_MS: (u64, u64) = (100, 1000);

/// All handshakes and associations of one listener. Times are milliseconds of a monotonic clock.
#[derive(Default)]
pub struct Server {
    handshakes: Handshakes,
    associations: Associations,
    output: Output,
    swept_at: u64,
}

impl Server {
    /// Handles a datagram. Handshake records are only queued; [`Server::advance_handshakes`] processes them.
    pub fn receive(&mut self, from: &UdpPath, datagram: &[u8], now: u64) {
        for record in record::parse_records(datagram) {
            match ClientHello::from_record(&record) {
                Some(hello) => self.handle_client_hello(from, &record, &hello, now),
                None if self.associations.receive(from, &record, now, &mut self.output) => {}
                None if self.handshakes.enqueue(from, &record) => {}
                None => self.associations.receive_from_new_path(from, &record, now, &mut self.output),
            }
        }
    }

    fn handle_client_hello(&mut self, from: &UdpPath, record: &Record<'_>, hello: &ClientHello<'_>, now: u64) {
        if !cookie::is_valid(from.remote, hello, now) {
            self.output.datagrams.push_back((*from, cookie::hello_verify_request(from.remote, hello, now)));
        } else if !self.associations.is_duplicate_hello(from, hello) {
            self.handshakes.begin(from, hello, now, &mut self.output);
            self.handshakes.enqueue(from, record);
        }
    }

    /// Returns whether handshake records are queued for [`Server::advance_handshakes`].
    pub fn has_backlog(&self) -> bool {
        self.handshakes.has_backlog()
    }

    /// Advances queued handshakes (at least one) until the time budget is used up. If `context` is `None`, new handshakes
    /// fail.
    pub fn advance_handshakes(&mut self, context: Option<&SslContext>, budget: Duration, now: u64) {
        let began = Instant::now();
        while self.has_backlog() {
            if let Some(finished) = self.handshakes.process_next_handshake(context, &mut self.output) {
                let path = finished.path;
                self.associations.insert(path, finished.random, finished.engine, now, &mut self.output);
                self.receive(&path, &finished.unread, now);
            }
            if began.elapsed() >= budget {
                return;
            }
        }
    }

    /// Sends one record. The record is silently dropped if the association has ended.
    pub fn send(&mut self, id: AssociationId, text: &[u8]) {
        self.associations.send(id, text, &mut self.output);
    }

    /// Sets the eviction class of an association, which decides how long it is kept.
    pub fn set_eviction_class(&mut self, id: AssociationId, standing: EvictionClass, now: u64) {
        self.associations.set_eviction_class(id, standing, now, &mut self.output);
    }

    /// The address that the device has now.
    pub fn address(&self, id: AssociationId) -> Option<SocketAddr> {
        self.associations.get(id).map(|it| it.path.remote)
    }

    /// The PSK identity or the certificate of the device. Available until the association's last event has been handled.
    pub fn credential(&self, id: AssociationId) -> Option<Credential> {
        self.associations.get(id).map_or_else(|| self.output.ended.get(&id).cloned(), |it| it.engine.credential())
    }

    /// Sends close_notify to a device, and forgets its association.
    pub fn close_association(&mut self, id: AssociationId) {
        self.associations.close(id, &mut self.output);
    }

    /// The time for the next call of [`Server::expire`].
    pub fn wake_at(&self) -> Option<u64> {
        if !self.handshakes.is_empty() {
            return Some(self.swept_at + SWEEP_MS.0);
        }
        self.associations.has_evictable().then_some(self.swept_at + SWEEP_MS.1)
    }

    /// Retransmits lost handshake flights, and ends timed-out handshakes and idle associations.
    pub fn handle_timeouts(&mut self, handshake_timeout: Duration, now: u64) {
        self.swept_at = now;
        self.handshakes.expire(handshake_timeout, now, &mut self.output);
        self.associations.expire(now, &mut self.output);
    }

    /// Frees memory: ends most handshakes, and up to `count` associations without an MQTT session, unauthenticated ones
    /// first.
    pub fn free_memory(&mut self, count: usize) {
        self.handshakes.abort_handshakes_over_limit(&mut self.output);
        self.associations.evict_oldest(count, &mut self.output);
    }

    /// Sends close_notify to all devices, and forgets them.
    pub fn close(&mut self) {
        self.handshakes = Handshakes::default();
        self.associations.close_all(&mut self.output);
    }

    /// Takes the next event. The caller takes all events and datagrams in each turn, as their queues have no limit of their own.
    pub fn next_event(&mut self) -> Option<Event> {
        if self.output.events.is_empty() {
            self.output.ended.clear();
        }
        self.output.events.pop_front()
    }

    /// Takes the next datagram for the socket.
    pub fn next_datagram(&mut self) -> Option<(UdpPath, Vec<u8>)> {
        self.output.datagrams.pop_front()
    }
}
