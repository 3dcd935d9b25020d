//! Gives a session its listener, zone and mountpoint. A client resumes only a session of its own mountpoint, but Mosquitto forgets
//! the listener of an absent client at a restart.

use broker::ImportedSession;

use crate::conf::{Conf, Listener};

/// Sets the listener, the zone and the mountpoint. `port` is 0 if the database does not know it. Returns false if a wrong
/// guess could give the session other rights.
pub(super) fn assign(conf: &Conf, port: u16, session: &mut ImportedSession) -> bool {
    let topics = || {
        let sent = session.inflight.iter().filter_map(|entry| entry.message());
        let messages = sent.chain(session.queued.iter().map(|(message, _)| message));
        let filters = session.subscriptions.iter().map(|(filter, _)| filter.as_bytes());
        filters.chain(messages.map(mqtt::Message::topic_bytes))
    };
    let fits = |listener: &&Listener| topics().all(|topic| topic.starts_with(mountpoint(listener).as_bytes()));
    let longest = |listener: &&Listener| mountpoint(listener).len();
    let known = conf.listeners.iter().filter(|listener| port != 0 && listener.port == port);
    let unmounted = conf.listeners.iter().find(|listener| mountpoint(listener).is_empty());
    let guessed = || conf.listeners.iter().rev().filter(|_| topics().next().is_some()).filter(fits).max_by_key(longest);
    let (listener, mounted) =
        match known.clone().rev().filter(fits).max_by_key(longest).or_else(|| known.clone().next()) {
            Some(listener) => (Some(listener), Some(listener)),
            // Topics below a mountpoint may also be those of a client without one. With this pair both clients resume the session: the
            // first by its mountpoint, and the second by its listener.
            None => (unmounted.or_else(guessed).or(conf.listeners.first()), guessed()),
        };
    session.mountpoint = mounted.map_or("", mountpoint).to_owned();
    let are_alike = !conf.has_per_listener_settings && conf.listeners.iter().all(|it| mountpoint(it).is_empty());
    if let Some(listener) = listener {
        session.listener = listener.id();
        session.zone.clone_from(&listener.zone);
    }
    are_alike || known.count() == 1
}

pub(super) fn mountpoint(listener: &Listener) -> &str {
    listener.options.last("mount_point").map_or("", |line| &line.value)
}
