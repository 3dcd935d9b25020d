//! The session of a fixed client id at another broker (decisions/rules.md#fixed-client-ids). A second connection with that id would end the first, so the
//! sources of a resource receive through the connection of its actions.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use connectors::Server;
use connectors::mqtt::{Client, Consumer, Options, Status, Subscriptions};
use mqtt::Message;
use mqtt::topic::{ParsedFilter, matches};
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::delivery::BoxFuture;

/// The key of the broker, and the client id.
pub(crate) type SessionKey = (u64, String);
/// The subscriptions of each enabled source, by the id of its resource.
pub(crate) type DeclaredSources = BTreeMap<String, Subscriptions>;

/// It is global, because resources are opened one by one and share no other state.
static SESSIONS: Mutex<BTreeMap<SessionKey, Arc<FixedSession>>> = Mutex::new(BTreeMap::new());

#[derive(Default)]
pub(crate) struct FixedSession(watch::Sender<State>);

#[derive(Default)]
struct State {
    /// `None` while no enabled resource has this client id.
    declared: Option<DeclaredSources>,
    /// The running sources. One that stands by for another node has no consumer.
    running: BTreeMap<String, Option<Arc<dyn Consumer>>>,
    /// There are several only during a test or a change of the resource.
    connections: Vec<Connection>,
}

struct Connection {
    client: Weak<Client>,
    is_clean: bool,
    subscribed: Option<Subscriptions>,
}

/// Keeps the source with this id attached to its session until it is dropped.
pub(crate) struct AttachedSource<'a>(pub &'a FixedSession, pub &'a str);

impl FixedSession {
    pub fn find(key: SessionKey) -> Arc<FixedSession> {
        let mut all = SESSIONS.lock();
        all.retain(|_, session| Arc::strong_count(session) > 1 || session.0.borrow().declared.is_some());
        all.entry(key).or_default().clone()
    }

    /// Replaces the sources of all sessions. A message for one of them is not acknowledged before that source has taken it.
    pub fn declare_all(mut wanted: BTreeMap<SessionKey, DeclaredSources>) {
        let mut all = SESSIONS.lock();
        wanted.keys().for_each(|key| _ = all.entry(key.clone()).or_default());
        all.iter().for_each(|(key, session)| session.change(|state| state.declared = wanted.remove(key)));
    }

    pub fn create_client(self: Arc<Self>, server: Server, options: Options) -> Arc<Client> {
        let is_clean = options.clean_start;
        let client = Arc::new(Client::new(server, options, Some(self.clone())));
        self.change(|state| {
            state.connections.push(Connection { client: Arc::downgrade(&client), is_clean, subscribed: None })
        });
        client
    }

    /// Fails if there is no connection, or if the broker has refused one of these subscriptions.
    pub async fn check(&self, wanted: &Subscriptions) -> Result<(), String> {
        let client = self.0.borrow().connections.iter().find_map(|it| it.client.upgrade());
        let client = client.ok_or("the resource in its connection does not run")?;
        client.wait_connected().await?;
        let status = client.status().borrow().clone();
        let Status::Connected(grants) = status else { return client.wait_connected().await };
        wanted.keys().filter_map(|filter| grants.get(filter)).try_for_each(Clone::clone)
    }

    fn change(&self, change: impl FnOnce(&mut State)) {
        self.0.send_modify(|state| {
            change(state);
            state.connections.retain(|it| it.client.strong_count() > 0);
            state.update_subscriptions();
        });
    }

    /// Returns when a source has taken the messages, stands by, or is removed. A source that restarts gets them again.
    async fn pass_to(&self, source: &str, messages: Vec<Message>) {
        let mut states = self.0.subscribe();
        let is_settled = |state: &State| {
            state.running.contains_key(source) || state.declared.as_ref().is_some_and(|all| !all.contains_key(source))
        };
        loop {
            let consumer = states.wait_for(is_settled).await.ok().and_then(|state| state.consumer(source).cloned());
            let Some(consumer) = consumer else { return };
            let has_stopped = |state: &State| !state.consumer(source).is_some_and(|it| Arc::ptr_eq(it, &consumer));
            tokio::select! {
                biased;
                () = async { drop(states.wait_for(has_stopped).await) } => {}
                () = consumer.clone().consume(messages.clone()) => return,
            }
        }
    }
}

impl State {
    fn consumer(&self, source: &str) -> Option<&Arc<dyn Consumer>> {
        self.running.get(source)?.as_ref()
    }

    /// A persistent session also keeps the subscriptions of sources that do not run now, so that the broker queues for them.
    fn update_subscriptions(&mut self) {
        let Some(declared) = &self.declared else { return };
        for connection in &mut self.connections {
            let is_wanted = |id: &String| !connection.is_clean || self.running.get(id).is_some_and(Option::is_some);
            let mut wanted = Subscriptions::new();
            for (filter, options) in declared.iter().filter(|(id, _)| is_wanted(id)).flat_map(|(_, all)| all) {
                let merged = wanted.entry(filter.clone()).or_insert(*options);
                merged.qos = merged.qos.max(options.qos);
            }
            if let Some(client) =
                connection.client.upgrade().filter(|_| connection.subscribed.as_ref() != Some(&wanted))
            {
                client.subscribe(connection.subscribed.insert(wanted).clone());
                client.set_removes_unknown_filters(true);
            }
        }
    }
}

impl Consumer for FixedSession {
    fn consume(self: Arc<Self>, messages: Vec<Message>) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let mut states = self.0.subscribe();
            let declared =
                states.wait_for(|state| state.declared.is_some()).await.ok().and_then(|it| it.declared.clone());
            for (source, subscriptions) in declared.unwrap_or_default() {
                let matching = select_matching(&messages, &subscriptions);
                if !matching.is_empty() {
                    self.pass_to(&source, matching).await;
                }
            }
        })
    }
}

impl AttachedSource<'_> {
    pub fn set_consumer(&self, consumer: Option<Arc<dyn Consumer>>) {
        self.0.change(|state| _ = state.running.insert(self.1.to_owned(), consumer));
    }
}

impl Drop for AttachedSource<'_> {
    fn drop(&mut self) {
        self.0.change(|state| _ = state.running.remove(self.1));
    }
}

fn select_matching(messages: &[Message], subscriptions: &Subscriptions) -> Vec<Message> {
    let filters: Vec<_> = subscriptions.keys().filter_map(|text| ParsedFilter::parse(text, None)).collect();
    messages
        .iter()
        .filter(|it| filters.iter().any(|parsed| matches(parsed.filter(), it.view().topic)))
        .cloned()
        .collect()
}
