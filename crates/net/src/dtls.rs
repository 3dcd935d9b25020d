//! The server side of DTLS 1.2 (RFC 6347), without sockets (ADR 0056). OpenSSL performs handshakes and protects records. The
//! cookies, the limits and the way from a datagram to its association are here.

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
use crate::udp::Path;
use associations::Associations;
pub use associations::Standing;
use handshakes::Handshakes;
use output::Output;
pub use output::{AssociationId, Device, Event};
use record::{Hello, Record};

/// Milliseconds between two looks at the timers: with handshakes under way, and without.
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
    /// Handles a datagram. The records of handshakes only join a queue for [`Server::shake_hands`].
    pub fn receive(&mut self, from: &Path, datagram: &[u8], now: u64) {
        for record in record::records(datagram) {
            match Hello::of(&record) {
                Some(hello) => self.greet(from, &record, &hello, now),
                None if self.associations.receive(from, &record, now, &mut self.output) => {}
                None if self.handshakes.enqueue(from, &record) => {}
                None => self.associations.follow(from, &record, now, &mut self.output),
            }
        }
    }

    fn greet(&mut self, from: &Path, record: &Record<'_>, hello: &Hello<'_>, now: u64) {
        if !cookie::is_valid(from.remote, hello, now) {
            self.output.datagrams.push_back((*from, cookie::request(from.remote, hello, now)));
        } else if !self.associations.began_with(from, hello) {
            self.handshakes.begin(from, hello, now, &mut self.output);
            self.handshakes.enqueue(from, record);
        }
    }

    /// Returns whether input waits for [`Server::shake_hands`].
    pub fn has_backlog(&self) -> bool {
        self.handshakes.has_backlog()
    }

    /// Advances handshakes until the budget is used up, but at least one. New ones take `context`, and fail without it.
    pub fn shake_hands(&mut self, context: Option<&SslContext>, budget: Duration, now: u64) {
        let began = Instant::now();
        while self.has_backlog() {
            if let Some(finished) = self.handshakes.advance(context, &mut self.output) {
                let path = finished.path;
                self.associations.insert(path, finished.random, finished.engine, now, &mut self.output);
                self.receive(&path, &finished.unread, now);
            }
            if began.elapsed() >= budget {
                return;
            }
        }
    }

    /// Sends one record. It is lost if the association has ended, like a datagram to a device that is switched off.
    pub fn send(&mut self, id: AssociationId, text: &[u8]) {
        self.associations.send(id, text, &mut self.output);
    }

    /// Sets how long an association is kept.
    pub fn set_standing(&mut self, id: AssociationId, standing: Standing, now: u64) {
        self.associations.set_standing(id, standing, now, &mut self.output);
    }

    /// The address that the device has now.
    pub fn address(&self, id: AssociationId) -> Option<SocketAddr> {
        self.associations.get(id).map(|it| it.path.remote)
    }

    /// The PSK identity or the certificate of the device. It is known until the last event of the association is handled.
    pub fn credential(&self, id: AssociationId) -> Option<Credential> {
        self.associations
            .get(id)
            .map_or_else(|| self.output.ended.get(&id).cloned(), |it| it.engine.credential())
    }

    /// Sends close_notify to a device, and forgets its association.
    pub fn end(&mut self, id: AssociationId) {
        self.associations.close(id, &mut self.output);
    }

    /// The time for the next call of [`Server::expire`].
    pub fn wake_at(&self) -> Option<u64> {
        if !self.handshakes.is_empty() {
            return Some(self.swept_at + SWEEP_MS.0);
        }
        self.associations.has_evictable().then_some(self.swept_at + SWEEP_MS.1)
    }

    /// Repeats lost flights, and ends overdue handshakes and unused associations.
    pub fn expire(&mut self, handshake_timeout: Duration, now: u64) {
        self.swept_at = now;
        self.handshakes.expire(handshake_timeout, now, &mut self.output);
        self.associations.expire(now, &mut self.output);
    }

    /// Frees memory: ends most handshakes, and up to `count` associations without a session, those of strangers first.
    pub fn shed(&mut self, count: usize) {
        self.handshakes.shed(&mut self.output);
        self.associations.shed(count, &mut self.output);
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
    pub fn next_datagram(&mut self) -> Option<(Path, Vec<u8>)> {
        self.output.datagrams.pop_front()
    }
}
