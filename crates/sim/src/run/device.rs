//! A client of a run: its role, and all that the run knows about it.

use std::collections::BTreeMap;

use mqtt::QoS;

use super::history::Audience;
use super::periods::Periods;
use super::session::Session;
use crate::client::Client;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    Subscriber(Audience),
    /// Subscribes, unsubscribes, publishes with each QoS and begins new sessions, all by chance.
    Roamer,
    /// Connects once with a will, and then is lost, falls silent or disconnects. Then it takes a new client id.
    Mortal,
    /// Publishes with a clean session.
    Clean,
    /// Shows its presence by a retained message and a retained will. Some take a new client id for each connection.
    Presence {
        keeps_id: bool,
    },
    /// Publishes with a session that expires within seconds.
    Brief,
    /// Each of these publishes for one audience.
    Delayer,
    Feeder,
    Broadcaster,
    Dispatcher,
    Neighbour,
    Meter,
}

pub(super) struct Device {
    pub client: Client,
    pub role: Role,
    pub session: Session,
    /// Every filter that any of its sessions had. A device always asks for the same QoS of a filter.
    pub filters: BTreeMap<&'static str, QoS>,
    /// It connects only to this host.
    pub home: Option<usize>,
    /// It ends no connection by itself.
    pub is_steady: bool,
    /// It has a timer for its next action.
    pub is_awake: bool,
    /// It does not connect before this time.
    pub away_until: u64,
    /// The attempts of all its connections.
    pub attempts: Vec<u64>,
    /// The time of its last packet.
    pub sent_at: u64,
    /// Its "online" is acknowledged on this connection since then, and no check has missed it.
    pub announced_at: Option<u64>,
    /// True if its announcement was refused, and has to be repeated.
    pub owes_announcement: bool,
    /// By host: the times at which its connection, or its session in memory, was there.
    pub visits: Vec<Periods>,
    /// Two nodes that are out of touch may each have a session of it in memory.
    pub second_session: Periods,
    /// A CONNECT with a clean start that it has given up may end its session.
    pub stray_clean_start: Periods,
}

impl Device {
    pub fn audience(&self) -> Option<Audience> {
        if let Role::Subscriber(audience) = self.role { Some(audience) } else { None }
    }

    pub fn stays_away(&self) -> bool {
        self.audience().is_some_and(Audience::stays_away)
    }

    pub fn has_subscribed(&self) -> bool {
        self.audience().is_none_or(|audience| self.session.subscribed_at(audience.filter()).is_some())
    }

    pub fn attempt(&self) -> Option<u64> {
        self.client.conn.as_ref().map(|conn| conn.attempt)
    }

    pub fn hosts_during(&self, from: u64, to: u64) -> impl Iterator<Item = usize> + Clone {
        (0..self.visits.len()).filter(move |host| self.visits[*host].during(from, to))
    }
}
