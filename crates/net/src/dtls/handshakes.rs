//! The handshakes of clients that have returned a cookie. Records are queued, so the caller decides when to spend CPU time.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use openssl::ssl::SslContext;

use super::engine::DtlsEngine;
use super::eviction::EvictionOrder;
use super::output::{Event, Output};
use super::record::{CHANGE_CIPHER_SPEC, CLIENT_HELLO, ClientHello, HANDSHAKE, Record, parse_records};
use crate::udp::UdpPath;

pub(super) const HANDSHAKES_MAX: usize = 1024;
/// Number of handshakes that are still allowed while memory is short, because a sleeping device may need one to reach its
/// session.
pub(super) const HANDSHAKES_KEPT: usize = 64;
/// Maximum number of handshakes that wait for CPU time. Further ClientHellos are ignored, and clients retransmit them.
const BACKLOG_MAX: usize = 256;
/// Maximum number of unprocessed bytes that are queued for one handshake.
const UNREAD_BYTES_MAX: usize = 20 << 10;
/// Maximum length of an encrypted Finished. OpenSSL keeps such records until it has their key.
const FINISHED_BYTES_MAX: usize = 512;
/// Maximum number of retransmitted ClientHellos in one handshake that are answered immediately.
const REPETITIONS_MAX: u8 = 8;
/// Milliseconds within which a legitimate client on a slow network completes a handshake.
const PATIENCE_MS: u64 = 10_000;

pub(super) struct Handshakes {
    under_way: BTreeMap<UdpPath, Handshake>,
    order: EvictionOrder<UdpPath>,
    /// The handshakes with unread records.
    backlog: VecDeque<UdpPath>,
}

#[derive(Default)]
struct Handshake {
    /// The `random` field and the sequence numbers of the ClientHello.
    random: [u8; 32],
    message_sequence: u16,
    record_sequence: u64,
    /// `None` until the first record of the handshake is processed.
    engine: Option<DtlsEngine>,
    unread: Vec<u8>,
    /// The server's answer to the ClientHello, and how often a repeated ClientHello has made the server resend it.
    flight: Vec<u8>,
    repetitions: u8,
    /// True if part of the client's next flight has arrived, so the server's flight needs no retransmission.
    is_answered: bool,
    /// The client's ChangeCipherSpec. OpenSSL drops it if it arrives too early, so it is fed again after each record.
    cipher_change: Vec<u8>,
}

/// A handshake that has succeeded.
pub(super) struct CompletedHandshake {
    pub path: UdpPath,
    pub random: [u8; 32],
    pub engine: DtlsEngine,
    /// Records for the new association.
    pub unread: Vec<u8>,
}

impl Default for Handshakes {
    fn default() -> Handshakes {
        Handshakes { under_way: BTreeMap::new(), order: EvictionOrder::new(HANDSHAKES_MAX), backlog: VecDeque::new() }
    }
}

impl Handshakes {
    pub fn is_empty(&self) -> bool {
        self.under_way.is_empty()
    }

    pub fn has_backlog(&self) -> bool {
        !self.backlog.is_empty()
    }

    /// Begins a handshake, unless the ClientHello is a repetition.
    pub fn begin(&mut self, path: &UdpPath, hello: &ClientHello<'_>, now: u64, output: &mut Output) {
        let ClientHello { record_sequence, message_sequence, random: &random, .. } = *hello;
        if let Some(known) = self.under_way.get_mut(path)
            && known.random == random
            && message_sequence <= known.message_sequence
        {
            return known.repeat_flight(record_sequence);
        }
        if self.backlog.len() >= BACKLOG_MAX {
            return;
        }
        self.fail_stuck_handshake(path, "the client has begun another", output);
        if let Some(rivals) = self.order.eviction_candidates(path.remote.ip()) {
            // Evict the handshake of median age, unless the oldest has exceeded `PATIENCE_MS`. If the oldest were always
            // evicted, no handshake could finish during a flood.
            let stale = rivals.first().filter(|(since, _)| now >= since + PATIENCE_MS);
            if let Some(&(_, evicted)) = stale.or_else(|| rivals.iter().nth(rivals.len() / 2)) {
                self.fail(&evicted, "too many handshakes are under way".into(), output);
            }
        }
        self.order.insert(*path, path.remote.ip(), now);
        let handshake = Handshake { random, message_sequence, record_sequence, ..Handshake::default() };
        self.under_way.insert(*path, handshake);
    }

    /// Queues a record. Returns false if the path has no handshake.
    pub fn enqueue(&mut self, path: &UdpPath, record: &Record<'_>) -> bool {
        let Some(Handshake { unread, message_sequence, .. }) = self.under_way.get_mut(path) else {
            return false;
        };
        if record.fits_handshake(*message_sequence) && unread.len() + record.bytes.len() <= UNREAD_BYTES_MAX {
            if unread.is_empty() {
                self.backlog.push_back(*path);
            }
            unread.extend_from_slice(record.bytes);
        }
        true
    }

    /// Processes the queued records of the next handshake in the backlog. Returns the handshake if it is now complete.
    pub fn process_next_handshake(
        &mut self,
        context: Option<&SslContext>,
        output: &mut Output,
    ) -> Option<CompletedHandshake> {
        let path = self.backlog.pop_front()?;
        let handshake = self.under_way.get_mut(&path)?;
        let outcome = handshake.process_queued_records(context);
        if let Some(engine) = &mut handshake.engine {
            engine.flush(&path, output);
        }
        let unread = outcome.map_err(|why| self.fail(&path, why, output)).ok()??;
        let Handshake { random, engine, .. } = self.remove(&path)?;
        Some(CompletedHandshake { path, random, engine: engine?, unread })
    }

    pub fn expire(&mut self, timeout: Duration, now: u64, output: &mut Output) {
        while let Some(path) = self.order.oldest_expired(timeout.as_millis() as u64, now) {
            self.fail_stuck_handshake(&path, "timed out", output);
        }
        for (path, handshake) in self.under_way.iter_mut().filter(|(_, it)| it.unread.is_empty() && !it.is_answered) {
            if let Some(engine) = &mut handshake.engine {
                // Ignore the result: OpenSSL stops retransmitting only long after the handshake timeout.
                let _ = engine.advance_handshake(None);
                engine.flush(path, output);
            }
        }
    }

    pub fn abort_handshakes_over_limit(&mut self, output: &mut Output) {
        while let Some(path) = self.order.oldest().filter(|_| self.under_way.len() > HANDSHAKES_KEPT) {
            self.fail(&path, "the node is short of memory".into(), output);
        }
    }

    /// Ends a stuck handshake. This includes a wrong key: its Finished message looks like any damaged record, and causes no
    /// error.
    fn fail_stuck_handshake(&mut self, path: &UdpPath, why: &str, output: &mut Output) {
        let Some(handshake) = self.under_way.get(path) else { return };
        let has_key = handshake.engine.as_ref().is_some_and(DtlsEngine::has_psk_identity);
        let hint = if has_key { "; the pre-shared key may be wrong" } else { "" };
        self.fail(path, format!("{why}{hint}"), output);
    }

    fn fail(&mut self, path: &UdpPath, why: String, output: &mut Output) {
        self.remove(path);
        output.events.push_back(Event::Failed(path.remote, why));
    }

    fn remove(&mut self, path: &UdpPath) -> Option<Handshake> {
        let handshake = self.under_way.remove(path)?;
        self.order.remove(*path);
        if !handshake.unread.is_empty() {
            self.backlog.retain(|waiting| waiting != path);
        }
        Some(handshake)
    }
}

impl Handshake {
    /// Answers a ClientHello that the client has sent again (RFC 6347 §4.2.4). OpenSSL would wait for its timer, which doubles,
    /// and some clients give up after five seconds.
    fn repeat_flight(&mut self, record_sequence: u64) {
        if let Some(engine) = &mut self.engine
            && record_sequence > self.record_sequence
            && self.repetitions < REPETITIONS_MAX
        {
            (self.record_sequence, self.repetitions) = (record_sequence, self.repetitions + 1);
            engine.pending_output().clone_from(&self.flight);
        }
    }

    /// Processes all queued records. If the handshake completes, returns the remaining records, which are for the
    /// association.
    fn process_queued_records(&mut self, context: Option<&SslContext>) -> Result<Option<Vec<u8>>, String> {
        let unread = std::mem::take(&mut self.unread);
        let engine = match &mut self.engine {
            Some(engine) => {
                // Discard a retransmission that is due: libcoap with GnuTLS stops reading if old handshake messages precede
                // the new answer.
                let length = engine.pending_output().len();
                engine.advance_handshake(None)?;
                engine.pending_output().truncate(length);
                engine
            }
            empty => {
                let context = context.ok_or("the listener has no certificates")?;
                let engine = DtlsEngine::new(context, self.message_sequence, self.record_sequence);
                empty.insert(engine.map_err(|why| why.to_string())?)
            }
        };
        let (mut is_complete, mut later) = (false, Vec::new());
        for record in parse_records(&unread) {
            self.is_answered |= record.kind == HANDSHAKE && !record.is_encrypted && record.body[0] != CLIENT_HELLO;
            let may_be_finished = record.kind == HANDSHAKE && record.body.len() <= FINISHED_BYTES_MAX;
            if !is_complete && (!record.is_encrypted || may_be_finished) {
                is_complete = engine.advance_handshake(Some(&record))?;
                if record.kind == CHANGE_CIPHER_SPEC {
                    self.cipher_change = record.bytes.to_vec();
                } else if let Some(change) = parse_records(&self.cipher_change).next().filter(|_| !is_complete) {
                    is_complete = engine.advance_handshake(Some(&change))?;
                }
            } else if record.is_encrypted {
                later.extend_from_slice(record.bytes);
            }
        }
        if self.flight.is_empty() {
            self.flight.clone_from(engine.pending_output());
        }
        Ok(is_complete.then_some(later))
    }
}
