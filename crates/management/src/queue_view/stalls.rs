//! Names the consumers that do not get past a message (decisions/speed.md#stalled-consumers): their full window does not move, or their connection
//! ends at the same message again and again.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use broker::queue_view::{QueueName, checksum};
use broker::{ConnectionEndCause as Cause, Event, EventKind, Profile, Selector, SelectorScope};
use mqtt::session::Session;
use mqtt::{Epoch, Message};
use node::{AlarmKind, Node, Observer};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};

use super::message::msgid;
use super::reader::QueueReader;
use crate::{Admin, Code, Namespace};

/// Number of clients that a shard examines at a time, and the pauses after such a step and after all.
const STEP: u32 = 1_024;
const STEP_PAUSE: Duration = Duration::from_millis(20);
const ROUND_PAUSE: Duration = Duration::from_secs(5);
/// The value of `retry_interval` that 0 and `infinity` stand for.
const DEFAULT_PATIENCE: Duration = Duration::from_secs(30);
/// Number of ends at one message that raise the alarm, and the time without another one after which they are forgotten.
const ENDS_MIN: u32 = 3;
const FORGOTTEN_AFTER: Duration = Duration::from_secs(900);
/// Time after the last end for which the alarm stays, if the session does not keep the message.
const UNKEPT_FOR: Duration = Duration::from_secs(120);
/// Maximum number of clients in each table, and of alarms.
const CLIENTS_MAX: usize = 10_000;
const ALARMS_MAX: usize = 20;
const NAME_CHARS_MAX: usize = 200;

/// The oldest message that a client has not acknowledged.
#[derive(Clone, PartialEq, Eq)]
struct Obstacle {
    topic: String,
    publisher: String,
    created: u64,
    size: usize,
    /// It is computed only for an alarm, as that reads the whole message.
    checksum: u64,
}

impl Obstacle {
    fn of(message: &Message) -> Obstacle {
        let (view, short) = (message.view(), |name: &str| String::from_iter(name.chars().take(NAME_CHARS_MAX)));
        let (topic, publisher) = (short(view.topic), short(&String::from_utf8_lossy(view.publisher_id())));
        Obstacle { topic, publisher, created: view.created.0, size: view.payload.len(), checksum: 0 }
    }

    fn with_checksum(message: &Message) -> Obstacle {
        Obstacle { checksum: checksum(message.as_bytes()), ..Obstacle::of(message) }
    }

    fn has_same_message(&self, other: &Obstacle) -> bool {
        (self.created, self.size, &self.topic) == (other.created, other.size, &other.topic)
    }
}

/// A QoS 2 exchange that only lacks its PUBCOMP has no message.
fn oldest_message(session: &Session) -> Option<&Message> {
    session.inflight_entries().find_map(|it| it.message())
}

/// A full window.
struct Window {
    oldest: Option<Message>,
    /// The time of that message, and the packet identifier of the last one.
    position: (Option<Epoch>, u16),
    patience: Duration,
}

impl Window {
    fn if_full(client: Profile<'_>) -> Option<(String, Window)> {
        let session = client.session().filter(|session| !session.has_inflight_capacity())?;
        let patience = Some(client.zone().retry_interval).filter(|it| !it.is_zero()).unwrap_or(DEFAULT_PATIENCE);
        let oldest = oldest_message(session).cloned();
        let position = (oldest.as_ref().map(|it| it.view().created), session.inflight_entries().last()?.packet_id());
        Some((client.id().to_owned(), Window { oldest, position, patience }))
    }
}

/// The connections of a client that have ended at one message.
struct Ends {
    obstacle: Obstacle,
    count: u32,
    last_at: Instant,
    /// True if its session was seen with the message since then. A shared group takes its message back instead.
    is_kept: bool,
}

/// The observer of the ends of connections. Its clones share their table.
#[derive(Clone, Default)]
pub struct Stalls(Arc<(Mutex<HashMap<String, Ends>>, Notify)>);

impl Observer for Stalls {
    fn selector(&self) -> Selector {
        Selector::new(&[EventKind::Disconnected], SelectorScope::All)
    }

    fn on_event(&mut self, event: &Event<'_>, _: Epoch) {
        if let Event::Disconnected {
            client,
            cause: Cause::Normal | Cause::Lost | Cause::KeepAlive | Cause::Refused(_),
            ..
        } = event
        {
            self.count_end(client.id(), client.session().and_then(oldest_message));
        }
    }
}

impl Stalls {
    fn count_end(&self, id: &str, message: Option<&Message>) {
        let mut all = self.0.0.lock();
        let earlier = all.remove(id);
        let Some(message) = message else { return };
        let first = Obstacle::of(message);
        let (obstacle, count) = match earlier.filter(|it| it.obstacle.has_same_message(&first)) {
            Some(ends) if ends.count + 1 == ENDS_MIN => (Obstacle::with_checksum(message), ENDS_MIN),
            Some(ends) => (ends.obstacle, ends.count.saturating_add(1)),
            None => (first, 1),
        };
        if all.len() < CLIENTS_MAX {
            all.insert(id.to_owned(), Ends { obstacle, count, last_at: Instant::now(), is_kept: false });
        }
        if count == ENDS_MIN {
            self.0.1.notify_one();
        }
    }

    /// An operator removes this message. Returns true if the client's connections have ended at it.
    pub fn forget(&self, id: &str, checksum: u64) -> bool {
        let mut all = self.0.0.lock();
        let is_known = all.get(id).is_some_and(|ends| ends.count >= ENDS_MIN && ends.obstacle.checksum == checksum);
        if is_known {
            all.remove(id);
            self.0.1.notify_one();
        }
        is_known
    }

    /// Keeps an alarm for each stalled consumer of this node, until the future is dropped.
    pub async fn run(self, admin: Arc<Admin>) {
        let (node, _observer) = (&admin.node, admin.node.add_observer(self.clone()));
        let (mut windows, mut active) = (HashMap::new(), BTreeMap::<String, Value>::new());
        loop {
            if timeout(ROUND_PAUSE, self.0.1.notified()).await.is_ok() {
                sleep(10 * STEP_PAUSE).await;
            }
            windows = full_windows(node, windows).await;
            let stuck = BTreeMap::from_iter(windows.iter().filter(|(_, (it, since))| since.elapsed() >= it.patience));
            let of_window = |(id, (window, _)): (&String, &(Window, Instant))| {
                (id.clone(), alarm(id, window.oldest.as_ref().map(Obstacle::with_checksum), "window"))
            };
            let mut found = BTreeMap::from_iter(stuck.into_iter().take(ALARMS_MAX).map(of_window));
            for (id, obstacle) in self.repeated_ends(&admin).await {
                found.insert(id.clone(), alarm(&id, Some(obstacle), "ends"));
            }
            for (id, _) in active.extract_if(.., |id, _| !found.contains_key(id)) {
                node.alarms().deactivate(AlarmKind::ConsumerStalled.of(id));
            }
            for (id, (details, message)) in found {
                if active.get(&id).map_or(active.len() < ALARMS_MAX, |known| *known != details) {
                    node.alarms().update(AlarmKind::ConsumerStalled.of(&id), details.clone(), message);
                    active.insert(id, details);
                }
            }
        }
    }

    /// Returns the clients with enough ends at one message, apart from those that are rid of it by now.
    async fn repeated_ends(&self, admin: &Admin) -> Vec<(String, Obstacle)> {
        let suspects = || {
            let mut all = self.0.0.lock();
            let is_crowded = all.len() >= CLIENTS_MAX;
            all.retain(|_, ends| ends.last_at.elapsed() < FORGOTTEN_AFTER && !(is_crowded && ends.count < ENDS_MIN));
            let is_due = |ends: &Ends| ends.count >= ENDS_MIN && (ends.is_kept || ends.last_at.elapsed() < UNKEPT_FOR);
            let due = BTreeMap::from_iter(all.iter().filter(|(_, ends)| is_due(ends)));
            Vec::from_iter(due.into_iter().take(ALARMS_MAX).map(|(id, ends)| (id.clone(), ends.obstacle.clone())))
        };
        for (id, obstacle) in suspects() {
            let asked_at = Instant::now();
            let Some(is_kept) = has_in_flight(admin, &id, obstacle.created).await else { continue };
            let mut all = self.0.0.lock();
            if let Some(ends) = all.get_mut(&id).filter(|ends| ends.last_at + STEP_PAUSE < asked_at)
                && std::mem::replace(&mut ends.is_kept, is_kept)
                && !is_kept
            {
                all.remove(&id);
            }
        }
        suspects()
    }
}

/// True if a client, on any node, has a message in flight that is at least as old. `None` if no node can tell.
async fn has_in_flight(admin: &Admin, id: &str, created: u64) -> Option<bool> {
    match QueueReader::open(admin, &Namespace::PLATFORM, QueueName::Inflight(id.to_owned())).await {
        Ok(reader) => Some(reader.oldest().is_some_and(|oldest| oldest <= created)),
        Err(refusal) => (refusal.code == Code::ClientOffline).then_some(false),
    }
}

/// Returns the full windows, each with the time since which it has not moved.
async fn full_windows(
    node: &Node,
    mut known: HashMap<String, (Window, Instant)>,
) -> HashMap<String, (Window, Instant)> {
    let mut all = HashMap::new();
    for from in (0..).step_by(STEP as usize) {
        let step = node.query_all_shards(move |view| {
            let (clients, has_more) = view.shard.directory().profiles(from..from + STEP);
            (Vec::from_iter(clients.filter_map(Window::if_full)), has_more)
        });
        let (found, has_more): (Vec<_>, Vec<bool>) = step.await.into_iter().unzip();
        for (id, window) in found.into_iter().flatten().take(CLIENTS_MAX - all.len()) {
            let since = known
                .remove(&id)
                .filter(|(was, _)| was.position == window.position)
                .map_or_else(Instant::now, |(_, since)| since);
            all.insert(id, (window, since));
        }
        if !has_more.contains(&true) {
            break;
        }
        sleep(STEP_PAUSE).await;
    }
    all
}

fn alarm(id: &str, obstacle: Option<Obstacle>, cause: &str) -> (Value, String) {
    let Some(Obstacle { topic, publisher, created, size, checksum }) = obstacle else {
        return (
            json!({ "clientid": id, "cause": cause }),
            format!("{id} gets no further messages, as it sends no PUBCOMP"),
        );
    };
    let msgid = msgid(created, checksum);
    let details = json!({ "clientid": id, "cause": cause, "msgid": msgid, "topic": topic, "from_clientid": publisher, "size": size });
    // No quotes would fit each shell, and the log escapes some characters.
    let is_plain = !id.starts_with('-') && id.chars().all(|it| it.is_alphanumeric() || "-_.:@/$ ".contains(it));
    let command = format!("flockmq queues remove '{}' {msgid}", if is_plain { id } else { "CLIENTID" });
    let message = match cause {
        "window" => format!(
            "{id} gets no further messages, as it acknowledges none. The oldest is for {topic}, from {publisher}. `{command}` removes it"
        ),
        _ => format!(
            "{id} closes its connection at the same message each time. It is for {topic}, from {publisher}. `{command}` removes it"
        ),
    };
    (details, message)
}
