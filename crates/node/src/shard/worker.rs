//! The loop of a shard thread: wait, read, decide, write.
//!
//! # The steps of a new connection
//!
//! Each step may have to wait for more bytes from the client. [`PendingStep`] is the current step, which has its own
//! deadline.
//!
//! 1. Accept, within the limits of the listener: `accept.rs`.
//! 2. PROXY header, if a load balancer sends one: [`Worker::read_proxy_header`].
//! 3. TLS handshake, on another thread: [`Worker::hand_off_handshake`]. Then the upgrade request of a WebSocket: inside
//!    [`net::stream::Stream::read`].
//! 4. CONNECT. It is decoded once, and waits in the queue of logins: [`Worker::decode_login_packet`].
//! 5. Login: [`Worker::advance_login`]. It may wait for the move to the home shard of the client id, for the client's answer to an
//!    AUTH, and for a check on another thread. Each of these returns it to the queue with its result.
//!
//! `pending_conns.rs` decides when these steps run. QUIC has threads of its own for steps 1 to 3 (`quic.rs`). They hand the connection to a
//! shard, which adopts it.

mod accept;
mod acl;
mod batches;
mod capacity;
mod closing;
mod commands;
mod connect;
mod gateway;
mod input;
mod large;
mod messages;
mod metering;
mod moving;
mod observing;
mod output;
mod pacing;
mod peers;
mod pending_conns;
mod pings;
mod readiness;
mod receipts;
mod recording;
mod renewing;
mod replicating;
mod reviewing;
mod shrinking;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap, HashMap, VecDeque};
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use auth::{Ban, Kind};
use broker::collections::slots::{Slots, page_slots};
use broker::routing::routes::Destination;
use broker::{
    ConnId, ConnectionEffects as _, ConnectionEndCause, NodeEffects as _, PacketInput, Pressure, Shard, ShardConfig,
};
use control::replica::ReplicaMessage;
use mio::{Events, Interest, Poll, Token};
use mqtt::packet::{Packet, kind};
use mqtt::session::OutputBuffer;
use mqtt::{Now, Reason, Version};
use net::listen::ListenSocket;
use net::socket::Socket;
use platform::inbox::{Inbox, Sender};
use slab::Slab;

use super::SharedNodeState;
use super::authentication::EnhancedAuthState;
use super::bulk::BulkScheduler;
use super::coalescing::WakeupCoalescer;
use super::commit_rounds::CommitRound;
use super::conn::{Conn, ConnectionPhase, FlushOutcome};
use super::disconnects::{self, BadPacket};
use super::effects::ShardEffects;
use super::flapping::{FlappingDetector, FlappingPolicy};
use super::frame_batch::FrameBatch;
use super::handshakes::{self, PendingHandshake};
use super::lanes::{Lanes, ReceivedFrames};
use super::message::{ShardHandle, ShardInput, ShardMessage, ShardNotification, TransferredConnection};
use super::output::InputPause;
use super::partial::UnhandledInput;
use super::pending::{Login, PendingConnection, PendingStep};
use super::rate_limit::{PublishQuota, RateLimiter};
use super::renewal::SettingsRollout;
use super::ring::Ring;
use super::wake_timer::WakeTimer;
use crate::listener::Listener;
use crate::replica::ReplicaHost;
use acl::BackendAclClient;
use pending_conns::PendingConns;
use replicating::{REPLICA_ROUTES, ReplicaThreadState, needs_replica};

pub(super) const WAKE: Token = Token(usize::MAX);
const LISTENERS: usize = 1 << 48;
const LANES: usize = 1 << 49;
/// Maximum bytes read from one connection in one turn.
const READ_BYTES: usize = 64 << 10;
/// Maximum bytes in one bulk read, for messages that are too small to be read directly into their own buffer.
const BULK_READ_BYTES: usize = 96 << 10;
/// Maximum length of an incomplete packet that is copied to the front of the read buffer.
const PREFIX_BYTES_MAX: usize = mqtt::message::IN_PLACE_BYTES_MIN;
/// Time after which publishers or peers that wait for a sibling shard are tried again.
const RETRY: Duration = Duration::from_millis(5);
/// Maximum time for a login check, including the wait for a free thread. The time limit of a back end is added to it.
const CHECK_LIMIT_MS: u64 = 15_000;
/// Maximum time for a closing connection to receive its last output.
const LINGER_MS: u64 = 2_000;
/// Interval between two checks for connections that have exceeded a time limit.
const SWEEP_MS: u64 = 250;

/// One shard thread.
pub struct Worker {
    number: usize,
    poll: Poll,
    inbox: Inbox<ShardMessage>,
    messages: Vec<ShardMessage>,
    conns: Slots<Conn, { page_slots::<Conn>() }>,
    listeners: Slab<OpenListener>,
    shard: Shard,
    effects: ShardEffects,
    shared: Arc<SharedNodeState>,
    read_buffer: Vec<u8>,
    /// Buffer for the frames from peers. It is empty between loop iterations.
    received_frames: ReceivedFrames,
    pending_conns: PendingConns,
    coalescing: WakeupCoalescer,
    /// `Some` while requests for the Raft log wait for others.
    commit_round: Option<CommitRound>,
    /// On shard 0: the batches of its siblings that wait for that round.
    early_batches: Vec<broker::replica::RequestBatch>,
    ring: Ring,
    /// The inbox of the TLS handshake thread, which starts with the first handshake.
    handshakes: Option<Sender<PendingHandshake>>,
    /// Connections that may have input.
    read_queue: Vec<u32>,
    bulk: BulkScheduler,
    /// Connections whose reading is paused, with the time at which it resumes. This is a heap, because there may be many.
    read_pauses: BinaryHeap<Reverse<(Now, u32)>>,
    last_sweep: Now,
    /// True if some connection may have a deadline, because its client has not logged in or it is closing. Only the periodic
    /// sweep recomputes this, because scanning all connections costs more than a loop iteration.
    has_deadlines: bool,
    /// Connections whose socket send buffer is full: since when they have taken nothing, and what was left for them then.
    write_blocked: BTreeMap<u32, (Now, usize)>,
    /// Connections whose waiting input may have a PINGREQ, with the time since when.
    stalled: BTreeMap<u32, Now>,
    flapping: FlappingDetector,
    /// Counter of slow authentication and authorization requests, used to give each an id.
    login_checks: u64,
    /// The sources of authentication and authorization. A command replaces them here and in the state machine together.
    sources: Arc<auth::Sources>,
    /// True until [`Worker::give_acl_to_replica`] has passed on the last change of the ACL.
    is_acl_new_for_replica: bool,
    /// Profiles of the clients whose ACL is checked by back ends, and of clients with certificates.
    asked_clients: HashMap<u32, BackendAclClient>,
    /// Clients that have logged in by AUTH packets.
    authenticated: HashMap<u32, EnhancedAuthState>,
    blocked: std::collections::BTreeMap<u32, recording::BufferWaitState>,
    renewal: SettingsRollout,
    /// On shard 0: the session replica, except while it runs on its own thread.
    host: Option<Box<ReplicaHost>>,
    lending: ReplicaThreadState,
    receipts: Vec<receipts::PendingReceipt>,
    stopping: bool,
}

/// A listener with this shard's socket.
struct OpenListener {
    listener: Arc<Listener>,
    socket: ListenSocket,
    /// True while clients wait in the socket backlog, because of a rate limit or because no file descriptor is left.
    paused: bool,
}

impl Worker {
    pub(super) fn new(
        number: usize,
        poll: Poll,
        inbox: Inbox<ShardMessage>,
        config: ShardConfig,
        shared: Arc<SharedNodeState>,
        siblings: Vec<ShardHandle>,
        host: Option<Box<ReplicaHost>>,
    ) -> Worker {
        let lanes = Lanes::new(LANES);
        let effects = ShardEffects::new(shared.clone(), siblings, Destination::shard(number as u16), lanes);
        let shard = Shard::new(config);
        let ring = shared.tries_io_uring.then(Ring::open).transpose().unwrap_or_else(|error| {
            tracing::info!(shard = number, %error, "io_uring is not available, so each read and write is a system call");
            None
        });
        let ring = ring.unwrap_or_default();
        Worker {
            number,
            poll,
            inbox,
            messages: Vec::new(),
            conns: Slots::default(),
            listeners: Slab::new(),
            shard,
            effects,
            sources: shared.access_control.sources(),
            is_acl_new_for_replica: true,
            shared,
            read_buffer: vec![0; PREFIX_BYTES_MAX + BULK_READ_BYTES],
            received_frames: ReceivedFrames::default(),
            pending_conns: PendingConns::default(),
            coalescing: WakeupCoalescer::default(),
            commit_round: None,
            early_batches: Vec::new(),
            ring,
            handshakes: None,
            read_queue: Vec::new(),
            bulk: BulkScheduler::default(),
            read_pauses: BinaryHeap::new(),
            last_sweep: Now(0),
            has_deadlines: false,
            write_blocked: BTreeMap::new(),
            stalled: BTreeMap::new(),
            flapping: FlappingDetector::default(),
            login_checks: 0,
            asked_clients: HashMap::new(),
            authenticated: HashMap::new(),
            blocked: Default::default(),
            renewal: Default::default(),
            host,
            lending: ReplicaThreadState::default(),
            receipts: Vec::new(),
            stopping: false,
        }
    }

    pub(super) fn run(mut self) {
        let mut events = Events::with_capacity(1024);
        let mut has_more = false;
        // If the timer cannot be created, each poll uses a timeout instead.
        let mut timer = WakeTimer::open(self.poll.registry(), WAKE).ok();
        while !self.stopping {
            let wait =
                if has_more || !self.inbox.may_sleep() { Some(Duration::ZERO) } else { self.arm_timer(&mut timer) };
            if let Err(error) = self.poll.poll(&mut events, wait) {
                // The end of a freeze interrupts the poll. Keep-alive timers must not run before the sockets are read.
                if error.kind() == io::ErrorKind::Interrupted {
                    continue;
                }
                tracing::error!(shard = self.number, %error, "a shard cannot wait for its sockets");
                return;
            }
            let now = self.shared.clock.now();
            has_more = self.run_turn(&events, now);
            let length = || self.effects.latency.turn_began().elapsed();
            if let Some(rest) = self.coalescing.end_turn(self.shard.window_stalls(), now, length)
                && self.shared.coalesces_wakeups.load(Ordering::Relaxed)
                && !has_more
            {
                self.effects.traffic.coalesced += 1;
                std::thread::sleep(rest);
            }
        }
    }

    /// Arms the timer for the next deadline. Returns the timeout that the poll needs beside it.
    fn arm_timer(&self, timer: &mut Option<WakeTimer>) -> Option<Duration> {
        let wait = self.poll_timeout();
        let Some(round) = self.commit_round else {
            return wait.filter(|wait| !timer.as_mut().is_some_and(|timer| timer.wakes_within(*wait)));
        };
        let (due, now) = (round.wake_at(self.number), Instant::now());
        let rest = due.saturating_duration_since(now);
        let is_armed = timer.as_mut().is_some_and(|timer| timer.wakes_by(due, now));
        wait.filter(|wait| *wait < rest).or((!is_armed).then_some(rest))
    }

    /// Returns the time until something is due; `None` if nothing is.
    fn poll_timeout(&self) -> Option<Duration> {
        if self.has_input() || !self.pending_conns.readable.is_empty() || self.effects.siblings_are_behind {
            return Some(RETRY);
        }
        let now = self.shared.clock.now();
        let machine = self.shard.wake_at().map(|at| at.0);
        let lanes = self.effects.lanes.wake_at();
        let sweep = self.needs_sweep().then_some(self.last_sweep.0 + SWEEP_MS);
        let sends = self.effects.send_due_at().map(|at| at.0);
        let resumes = self.read_pauses.peek().map(|Reverse((until, _))| until.0);
        let replica = self.host.as_ref().and_then(|host| host.driver.wake_at);
        // Avoid `flatten` over an array of these deadlines: if LLVM vectorises it, it takes 1,300 instructions per
        // iteration.
        let earlier = |a: u64, b: Option<u64>| b.map_or(a, |b| a.min(b));
        let own = earlier(earlier(earlier(u64::MAX, sweep), sends), resumes);
        let at = Some(earlier(earlier(earlier(own, machine), replica), lanes)).filter(|at| *at < u64::MAX)?;
        // The clock counts whole milliseconds, so add one to make sure that the deadline has passed at the wake-up.
        Some(Duration::from_millis(at.saturating_sub(now.0) + u64::from(at > now.0)))
    }

    fn needs_sweep(&self) -> bool {
        self.has_deadlines
            || !self.write_blocked.is_empty()
            || !self.stalled.is_empty()
            || self.listeners.iter().any(|(_, l)| l.paused)
    }

    /// Runs one loop iteration: all input first, then all output. Returns whether there is more to do immediately.
    fn run_turn(&mut self, events: &Events, now: Now) -> bool {
        self.effects.epoch = platform::Clock::epoch();
        self.effects.latency.begin_turn(self.shard.stats().messages_sent);
        self.bulk.begin_turn(self.total_work_units());
        self.effects.interest = Some(self.shared.interest.load_full());
        self.drain_inbox(now);
        self.handle_events(events);
        self.resume_reads(now);
        self.effects.update_sibling_backpressure();
        let mut more = self.read_lanes(now);
        if self.effects.accepts_client_messages() {
            more |= self.read_queued(now);
            if !self.bulk.inputs.is_empty() {
                self.read_bulk(now);
            }
        }
        self.serve_pending_conns(now);
        if self.effects.lanes.has_group_frames_to_redirect() {
            self.redirect_group_messages();
        }
        if self.shard.wake_at().is_some_and(|at| at <= now) {
            self.shard.expire(now, &mut self.effects);
        }
        if now.since(self.last_sweep) >= SWEEP_MS {
            self.run_periodic_checks(now);
        }
        if self.effects.observers.may_follow_up {
            self.shard.publish_follow_ups(None, &mut self.effects);
        }
        self.submit_and_run_replica(now);
        self.effects.send_frames();
        self.effects
            .notes
            .extend(self.effects.lanes.take_completed_flushes().into_iter().map(ShardNotification::LanesFlushed));
        self.flush(now);
        if !self.bulk.links.is_empty() {
            self.resume_paced_publishers(now);
        }
        self.effects.latency.end_turn(self.shard.stats().messages_sent);
        let is_quiet = || self.coalescing.has_quiet_crowd(now) && self.shared.coalesces_wakeups.load(Ordering::Relaxed);
        self.effects.send_all(is_quiet, now);
        self.effects.observers.end_turn();
        self.effects.interest = None;
        more || self.effects.observers.may_follow_up
            || !self.bulk.outputs.is_empty()
            || self.has_pending_conns()
            || (self.has_input() && self.effects.accepts_client_messages())
    }

    fn has_input(&self) -> bool {
        !self.read_queue.is_empty() || !self.bulk.inputs.is_empty()
    }
}
