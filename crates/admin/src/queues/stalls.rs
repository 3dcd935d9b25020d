//! Names the consumers that do not get past a message (ADR 0150): their full window does not move, or their connection ends at the same
//! message again and again.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use broker::{ConnectionEndCause as Cause, Event, EventKind, Profile, Selector, SelectorScope};
use mqtt::Epoch;
use mqtt::session::Session;
use node::{Node, Observer};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};

/// Number of clients that a shard examines at a time, and the pauses after such a step and after all.
const STEP: u32 = 1_024;
const STEP_PAUSE: Duration = Duration::from_millis(20);
const ROUND_PAUSE: Duration = Duration::from_secs(5);
/// The value of `retry_interval` that 0 and `infinity` stand for.
const DEFAULT_PATIENCE: Duration = Duration::from_secs(30);
/// Number of ends at one message that raise the alarm, and the time without another one after which they are forgotten.
const ENDS_MIN: u32 = 3;
const FORGOTTEN_AFTER: Duration = Duration::from_secs(900);
/// Maximum number of clients in each table, and of alarms.
const CLIENTS_MAX: usize = 10_000;
const ALARMS_MAX: usize = 20;
const NAME_CHARS_MAX: usize = 200;

/// The oldest message that a client has not acknowledged.
#[derive(Clone, Default, PartialEq, Eq)]
struct Obstacle {
    packet_id: u16,
    topic: String,
    publisher: String,
    created: u64,
    size: usize,
}

impl Obstacle {
    /// A QoS 2 exchange that only lacks its PUBCOMP has no message, and counts last.
    fn of(session: &Session) -> Option<Obstacle> {
        let entry =
            session.inflight_entries().find(|it| it.message().is_some()).or(session.inflight_entries().next())?;
        let Some(view) = entry.message().map(|it| it.view()) else {
            return Some(Obstacle { packet_id: entry.packet_id(), ..Obstacle::default() });
        };
        let short = |name: &str| String::from_iter(name.chars().take(NAME_CHARS_MAX));
        let (topic, publisher) = (short(view.topic), short(&String::from_utf8_lossy(view.publisher_id())));
        Some(Obstacle {
            packet_id: entry.packet_id(),
            topic,
            publisher,
            created: view.created.0,
            size: view.payload.len(),
        })
    }

    /// A clean session gets a retained message with any packet identifier.
    fn has_same_message(&self, other: &Obstacle) -> bool {
        (self.created, self.size, &self.topic) == (other.created, other.size, &other.topic)
    }
}

/// A full window, with the packet identifier of its last message.
#[derive(PartialEq, Eq)]
struct Window {
    obstacle: Obstacle,
    last_id: u16,
    patience: Duration,
}

impl Window {
    fn if_full(client: Profile<'_>) -> Option<(String, Window)> {
        let session = client.session().filter(|session| !session.has_inflight_capacity())?;
        let patience = Some(client.zone().retry_interval).filter(|it| !it.is_zero()).unwrap_or(DEFAULT_PATIENCE);
        let last_id = session.inflight_entries().last()?.packet_id();
        Some((client.id().to_owned(), Window { obstacle: Obstacle::of(session)?, last_id, patience }))
    }
}

/// The connections of a client that have ended at one message.
struct Ends {
    obstacle: Obstacle,
    count: u32,
    last_at: Instant,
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
            self.count_end(client.id(), client.session().and_then(Obstacle::of));
        }
    }
}

impl Stalls {
    fn count_end(&self, id: &str, obstacle: Option<Obstacle>) {
        let mut all = self.0.0.lock();
        let earlier = all.remove(id);
        let Some(obstacle) = obstacle.filter(|it| !it.topic.is_empty()) else { return };
        let count = 1 + earlier.filter(|it| it.obstacle.has_same_message(&obstacle)).map_or(0, |it| it.count);
        if all.len() < CLIENTS_MAX {
            all.insert(id.to_owned(), Ends { obstacle, count, last_at: Instant::now() });
        }
        if count == ENDS_MIN {
            self.0.1.notify_one();
        }
    }

    /// An operator removes this message.
    pub fn forget(&self, id: &str, packet_id: u16) {
        let mut all = self.0.0.lock();
        if all.get(id).is_some_and(|ends| ends.obstacle.packet_id == packet_id) {
            all.remove(id);
            self.0.1.notify_one();
        }
    }

    /// Keeps an alarm for each stalled consumer of this node, until the future is dropped.
    pub async fn run(self, node: Arc<Node>) {
        let _observer = node.add_observer(self.clone());
        let (mut windows, mut active) = (HashMap::new(), BTreeMap::<String, (Value, String)>::new());
        loop {
            if timeout(ROUND_PAUSE, self.0.1.notified()).await.is_ok() {
                sleep(10 * STEP_PAUSE).await;
            }
            windows = full_windows(&node, windows).await;
            let stuck = windows.iter().filter(|(_, (window, since))| since.elapsed() >= window.patience);
            let mut found =
                BTreeMap::from_iter(stuck.map(|(id, (window, _))| (id.clone(), alarm(id, &window.obstacle, "window"))));
            found.extend(
                self.repeated_ends(&node).await.iter().map(|(id, obstacle)| (id.clone(), alarm(id, obstacle, "ends"))),
            );
            for (id, _) in active.extract_if(.., |id, _| !found.contains_key(id)) {
                node.alarms().deactivate(&format!("consumer_stalled/{id}"));
            }
            for (id, (details, message)) in found {
                if active.get(&id).map_or(active.len() < ALARMS_MAX, |known| known.0 != details) {
                    node.alarms().update(&format!("consumer_stalled/{id}"), details.clone(), message.clone());
                    active.insert(id, (details, message));
                }
            }
        }
    }

    /// Returns the clients with enough ends at one message, apart from those that have got past it since.
    async fn repeated_ends(&self, node: &Node) -> Vec<(String, Obstacle)> {
        let mut suspects = {
            let mut all = self.0.0.lock();
            let is_crowded = all.len() >= CLIENTS_MAX;
            all.retain(|_, ends| ends.last_at.elapsed() < FORGOTTEN_AFTER && !(is_crowded && ends.count < ENDS_MIN));
            let repeated = all.iter().filter(|(_, ends)| ends.count >= ENDS_MIN);
            Vec::from_iter(
                repeated.map(|(id, ends)| (id.clone(), ends.obstacle.clone(), ends.last_at.elapsed() >= ROUND_PAUSE)),
            )
        };
        suspects.sort_unstable_by(|a, b| a.0.cmp(&b.0));
        suspects.truncate(STEP as usize);
        // A connection that has just begun may not have got the message yet.
        let quiet = Arc::new(Vec::from_iter(suspects.iter().filter(|it| it.2).cloned()));
        if !quiet.is_empty() {
            let past = node.query_all_shards(move |view| {
                let is_past = |(id, obstacle, _): &&(String, Obstacle, bool)| {
                    let session = view.shard.profile(id).and_then(Profile::session);
                    session.is_some_and(|session| Obstacle::of(session).is_none_or(|it| !it.has_same_message(obstacle)))
                };
                Vec::from_iter(quiet.iter().filter(is_past).map(|it| it.0.clone()))
            });
            for id in past.await.into_iter().flatten() {
                self.0.0.lock().remove(&id);
                suspects.retain(|it| it.0 != id);
            }
        }
        suspects.into_iter().map(|(id, obstacle, _)| (id, obstacle)).collect()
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
            let (clients, has_more) = view.shard.profiles(from..from + STEP);
            (Vec::from_iter(clients.filter_map(Window::if_full)), has_more)
        });
        let (found, has_more): (Vec<_>, Vec<bool>) = step.await.into_iter().unzip();
        for (id, window) in found.into_iter().flatten().take(CLIENTS_MAX - all.len()) {
            let since =
                known.remove(&id).filter(|(was, _)| *was == window).map_or_else(Instant::now, |(_, since)| since);
            all.insert(id, (window, since));
        }
        if !has_more.contains(&true) {
            break;
        }
        sleep(STEP_PAUSE).await;
    }
    all
}

fn alarm(id: &str, Obstacle { packet_id, topic, publisher, size, .. }: &Obstacle, cause: &str) -> (Value, String) {
    if topic.is_empty() {
        return (
            json!({ "clientid": id, "cause": cause }),
            format!("{id} gets no further messages, as it sends no PUBCOMP"),
        );
    }
    let details = json!({ "clientid": id, "cause": cause, "packet_id": packet_id, "topic": topic, "from_clientid": publisher, "size": size });
    let command = format!("emqx_ctl queues remove '{}' {packet_id}", id.replace('\'', r"'\''"));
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
