//! Puts the chunks of a database together into sessions and retained messages.

use std::collections::{BTreeMap, HashMap, HashSet};

use broker::{ImportedSession, Options};
use mqtt::session::{DeliveryOptions, InflightEntry};
use mqtt::topic::ParsedFilter;
use mqtt::{Epoch, Message, MessageRef, QoS};

use super::file::{Client, Contents, Delivery, NameState, Step};
use super::filters::FilterTree;
use super::listeners;
use super::messages::{Messages, seconds_until};
use crate::bridges;
use crate::budget::Budget;
use crate::conf::Conf;
use crate::conversion::{Conversion, Place};

/// Maximum number of copies that the routing of unreleased messages may queue. Their number is a product of two parts of the file.
const ROUTED_MAX: usize = 2_000_000;
/// Maximum number of filter levels that this routing may index and visit.
const ROUTING_STEPS_MAX: usize = 3_000_000;
const TOO_MUCH_ROUTING: &str =
    "too many QoS 2 messages wait for their publishers. Let these clients finish before Mosquitto stops";
/// A session moves into the Raft log only if its largest message and its inflight messages together have at most this size.
const REPLICATED_BYTES_MAX: usize = 12 << 20;

pub(super) struct Sessions<'a> {
    conf: &'a Conf,
    now: Epoch,
    messages: Messages<'a>,
    all: Vec<Session>,
    /// The indexes in `all`, by client id.
    by_id: HashMap<&'a str, usize>,
    retained: BTreeMap<&'a str, Message>,
    /// The number of QoS 2 messages that were routed without their PUBREL.
    unreleased: usize,
    invalid_filters: usize,
}

struct Session {
    imported: ImportedSession,
    name_state: NameState,
    port: u16,
    /// The QoS 2 messages whose PUBREL may not have arrived. A bridge cannot repeat that packet, so it repeats these.
    unreleased: Vec<Message>,
}

impl<'a> Sessions<'a> {
    /// # Errors
    /// The cause, as a sentence for the operator.
    pub fn new(conf: &'a Conf, contents: &Contents<'a>, now: Epoch) -> Result<Sessions<'a>, &'static str> {
        let messages = Messages::new(&contents.messages, now);
        let (all, by_id, retained) = Default::default();
        let mut sessions = Sessions { conf, now, messages, all, by_id, retained, unreleased: 0, invalid_filters: 0 };
        for client in &contents.clients {
            sessions.find_or_add(client);
        }
        let mut known = HashSet::new();
        for key in contents.retained.iter().filter(|key| known.insert(**key)) {
            if let Some((topic, message)) = sessions.messages.get(key) {
                sessions.retain(topic, &message.clone());
            }
        }
        let filters = sessions.add_subscriptions(contents);
        let incoming = sessions.add_deliveries(&contents.deliveries);
        if !incoming.is_empty() {
            sessions.route(incoming, filters)?;
        }
        Ok(sessions)
    }

    fn find_or_add(&mut self, client: &Client<'a>) -> usize {
        if let Some(index) = self.by_id.get(client.id) {
            return *index;
        }
        let imported = ImportedSession {
            client_id: client.id.to_owned(),
            username: client.username.map(str::to_owned),
            expiry_secs: self.seconds_left(client),
            ..ImportedSession::default()
        };
        self.by_id.insert(client.id, self.all.len());
        self.all.push(Session { imported, name_state: client.name_state, port: client.port, unreleased: Vec::new() });
        self.all.len() - 1
    }

    /// Returns `None` for a session without an end of its own.
    fn seconds_left(&self, client: &Client<'_>) -> Option<u32> {
        let has_limit = || self.conf.global.has("persistent_client_expiration");
        match (client.expiry_secs, client.expires_at) {
            (0, _) => Some(0),
            (u32::MAX, at) => at.filter(|_| has_limit()).map(|at| seconds_until(at, self.now)),
            (_, Some(at)) => Some(seconds_until(at, self.now)),
            (seconds, None) => Some(seconds),
        }
    }

    fn retain(&mut self, topic: &'a str, message: &Message) {
        if message.payload().is_empty() {
            self.retained.remove(topic);
        } else if !topic.starts_with("$SYS") {
            let view = message.view();
            let flagged = if view.retain { message.clone() } else { MessageRef { retain: true, ..view }.to_message() };
            self.retained.insert(topic, flagged);
        }
    }

    /// Returns the plain subscriptions, each with the index of its session.
    fn add_subscriptions(&mut self, contents: &Contents<'a>) -> Vec<(&'a str, usize, Options)> {
        let (mut plain, mut known) = (Vec::new(), HashSet::new());
        for subscription in contents.subscriptions.iter().filter(|it| known.insert((it.client, it.filter))) {
            let index = self.find_or_add(&Client::without_details(subscription.client));
            match ParsedFilter::parse(subscription.filter, None) {
                Some(ParsedFilter::Plain(filter)) => plain.push((filter, index, subscription.options)),
                Some(ParsedFilter::Shared { .. }) if subscription.filter.starts_with("$share/") => {}
                // `$queue/` and `$exclusive/` are ordinary levels for Mosquitto. Here they would subscribe to other topics.
                _ => {
                    self.invalid_filters += 1;
                    continue;
                }
            }
            self.all[index].imported.subscriptions.push((subscription.filter.to_owned(), subscription.options));
        }
        plain
    }

    /// Fills the queues and the inflight windows. Returns the messages that wait for the PUBREL of their publishers.
    fn add_deliveries(&mut self, deliveries: &[Delivery<'a>]) -> Vec<(&'a str, Message)> {
        let (mut incoming, mut used_ids) = (Vec::new(), HashSet::new());
        for &Delivery { client, message, packet_id, qos, retain, step, subscription_id } in deliveries {
            let index = self.find_or_add(&Client::without_details(client));
            let Session { imported: session, unreleased, .. } = &mut self.all[index];
            let found = self.messages.get(message);
            let has_id = step != Step::Queued
                && qos != QoS::AtMostOnce
                && packet_id != 0
                && used_ids.insert((index, step == Step::Incoming, packet_id));
            if step == Step::Incoming {
                // The publisher repeats a QoS 1 message by itself.
                if has_id && qos == QoS::ExactlyOnce {
                    session.awaiting_rel.push(packet_id);
                    incoming.extend(found.map(|(topic, message)| (topic, message.clone())));
                }
                continue;
            }
            let is_received = step == Step::Received && qos == QoS::ExactlyOnce;
            unreleased.extend(found.filter(|_| is_received).map(|(_, message)| message.clone()));
            let message = found.filter(|_| !is_received).map(|(_, message)| message.clone());
            // An expired QoS 2 message leaves its PUBREL, or the client would take the next one with its identifier for a duplicate.
            if has_id && (message.is_some() || qos == QoS::ExactlyOnce) {
                let subscription_ids = &[subscription_id][..usize::from(subscription_id != 0)];
                let options = DeliveryOptions { qos, retain, subscription_ids, tag: 0 };
                session.inflight.push(InflightEntry::new(packet_id, message, &options));
            } else if let Some(message) = message {
                let options = Options {
                    qos: qos as u8,
                    no_local: false,
                    retain_as_published: retain,
                    identifier: subscription_id,
                };
                session.queued.push((message, options));
            }
        }
        incoming
    }

    /// Routes the messages that Mosquitto would have routed at their PUBREL. Our broker routes a message at its PUBLISH, so the
    /// PUBREL only ends the exchange.
    fn route(
        &mut self,
        incoming: Vec<(&'a str, Message)>,
        subscriptions: Vec<(&'a str, usize, Options)>,
    ) -> Result<(), &'static str> {
        let [routed, steps] = [ROUTED_MAX, ROUTING_STEPS_MAX].map(|limit| Budget::new(limit, TOO_MUCH_ROUTING));
        steps.spend(subscriptions.iter().map(|(filter, ..)| filter.split('/').count()).sum())?;
        let (mut filters, mut known) = (FilterTree::new(), HashSet::new());
        for (filter, index, options) in subscriptions {
            filters.insert(filter, (index, options));
        }
        for (topic, message) in incoming.into_iter().filter(|(_, message)| known.insert(message.as_bytes().as_ptr())) {
            let MessageRef { retain, publisher, .. } = message.view();
            let mut matching = filters.matching(topic, &steps)?;
            routed.spend(matching.len())?;
            matching.retain(|(index, options)| {
                !(options.no_local && self.all[*index].imported.client_id.as_bytes() == publisher)
            });
            // A session gets one copy, with the highest QoS of its subscriptions.
            matching.sort_by_key(|(index, options)| (*index, std::cmp::Reverse(options.qos)));
            matching.dedup_by_key(|(index, _)| *index);
            for &(index, options) in matching {
                let options =
                    Options { no_local: false, retain_as_published: retain && options.retain_as_published, ..options };
                self.all[index].imported.queued.push((message.clone(), options));
            }
            if retain {
                self.retain(topic, &message);
            }
            self.unreleased += 1;
        }
        Ok(())
    }

    /// Adds the sessions that go on, the retained messages and the notes to the conversion.
    pub fn finish(self, place: &Place, out: &mut Conversion) {
        let mut expired = 0;
        for Session { mut imported, name_state, port, unreleased } in self.all {
            if imported.client_id.is_empty() || bridges::take_session(self.conf, &imported, unreleased, out) {
                continue;
            }
            if imported.expiry_secs == Some(0) {
                expired += 1;
                continue;
            }
            if is_too_large_to_replicate(&imported) {
                let text = "has messages of more than 12 MB, which cannot be imported. Let its client fetch them from Mosquitto, \
                            or end the session by a clean connection with its id";
                out.refuse(place, format!("the session of {:?} {text}", imported.client_id));
            }
            let is_zone_certain = listeners::assign(self.conf, port, &mut imported);
            let anonymous = out.settings.get(&format!("zone.{}.allow_anonymous", imported.zone));
            let is_name_certain = match name_state {
                NameState::Doubtful => anonymous.is_some_and(|setting| setting.value == "false"),
                state => state == NameState::Certain,
            };
            imported.has_known_login = is_zone_certain && is_name_certain;
            // A wrong name would make the session that of another user, and lock its own client out.
            imported.username.take_if(|_| !is_name_certain);
            out.sessions.push(imported);
        }
        out.data.retained = self.retained.into_values().collect();
        for (count, text) in [
            (expired, "sessions that have expired are left out"),
            (
                self.invalid_filters,
                "subscriptions are left out, as their filters are not valid here or mean something else",
            ),
            (self.messages.with_invalid_topic, "messages are left out, as their topics are not valid"),
            (self.messages.with_invalid_properties, "messages lose their properties, as these are not valid"),
            (
                self.unreleased,
                "QoS 2 messages that wait for the PUBREL of their publishers go only to the imported sessions",
            ),
        ] {
            if count > 0 {
                out.note(place, format!("{text}: {count}"));
            }
        }
    }
}

fn is_too_large_to_replicate(session: &ImportedSession) -> bool {
    let size = |message: &Message| message.as_bytes().len();
    let inflight: usize = session.inflight.iter().filter_map(InflightEntry::message).map(size).sum();
    inflight + session.queued.iter().map(|(message, _)| size(message)).max().unwrap_or(0) > REPLICATED_BYTES_MAX
}
