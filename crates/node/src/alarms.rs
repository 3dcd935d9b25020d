//! Alarms: conditions that need an operator. Each is activated when it begins and deactivated when it is over, and reported in
//! the log file and under `$SYS/brokers/NODE/alarms/`. Past alarms are kept for a while, also over a restart of the node.

pub mod problems;

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};

use platform::Clock;
use platform::disk::{Change, Disk, Write};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use store::{Space, Store, StoreError};

use crate::alarms::problems::{Problems, row_of};

/// Maximum number of active alarms that are no problems. Clients can cause one each.
const ACTIVE_MAX: usize = 1000;

/// One alarm, with the fields that 4.4 publishes.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Alarm {
    /// The condition. At most one alarm of each name is active.
    pub name: String,
    /// Facts for programs.
    pub details: Value,
    /// Text for people.
    pub message: String,
    /// Microseconds since 1970. No two alarms of a node have the same time.
    pub activated_at: u64,
    /// Microseconds since 1970; `None` while the alarm is active.
    pub deactivated_at: Option<u64>,
}

impl Alarm {
    /// Returns the last level of the topic under which the alarm is published: `activate` or `deactivate`.
    pub fn word(&self) -> &'static str {
        if self.deactivated_at.is_none() { "activate" } else { "deactivate" }
    }

    /// Returns the published payload.
    pub fn to_json(&self) -> Value {
        json!({
            "name": self.name,
            "details": self.details,
            "message": self.message,
            "activate_at": self.activated_at,
            "deactivate_at": self.deactivated_at.map_or_else(|| json!("infinity"), |at| json!(at)),
            "activated": self.deactivated_at.is_none(),
        })
    }
}

/// Active and past alarms of this node.
pub struct Alarms {
    active: BTreeMap<String, Alarm>,
    /// From the earliest to the latest, by their beginning.
    past: VecDeque<Alarm>,
    problems: Problems,
    settings: config::Alarms,
    records: Records,
    publish: Option<Box<dyn Fn(Alarm)>>,
}

impl Alarms {
    /// Reads the alarms on disk. An alarm that was active when the node stopped is past.
    pub fn open(store: &Store, disk: Disk, settings: config::Alarms) -> Result<Alarms, StoreError> {
        let records = Records { space: store.space("alarms")?, disk };
        let mut past = VecDeque::new();
        for record in store.scan(&records.space)? {
            let (key, value) = record?;
            let Ok(mut alarm) = serde_json::from_slice::<Alarm>(&value) else {
                records.write(Change::Remove { key: key.to_vec().into() });
                continue;
            };
            if alarm.deactivated_at.is_none() {
                alarm.deactivated_at = Some(now());
                records.put(&alarm);
            }
            past.push_back(alarm);
        }
        let mut alarms = Alarms {
            active: BTreeMap::new(),
            past,
            problems: Problems::default(),
            settings,
            records,
            publish: None,
        };
        alarms.forget_old();
        Ok(alarms)
    }

    /// Sets the function that is called when an alarm is activated or deactivated.
    pub fn on_change(&mut self, publish: Box<dyn Fn(Alarm)>) {
        self.publish = Some(publish);
    }

    /// Applies new settings, also to the past alarms.
    pub fn configure(&mut self, settings: config::Alarms) {
        self.settings = settings;
        self.forget_old();
    }

    /// Activates an alarm, unless one of that name is active.
    pub fn activate(&mut self, name: &str, details: Value, message: String) {
        if self.active.contains_key(name) || (self.active.len() >= ACTIVE_MAX && row_of(name).is_none()) {
            return;
        }
        if self.settings.actions.log {
            tracing::warn!("Alarm {name} is activated, {message}");
        }
        let activated_at = self.next_time();
        let alarm = Alarm { name: name.to_owned(), details, message, activated_at, deactivated_at: None };
        self.records.put(&alarm);
        self.active.insert(alarm.name.clone(), alarm.clone());
        self.report(alarm);
    }

    /// Activates an alarm, or replaces the facts of the active one. The new facts reach the disk and `$SYS` when it ends.
    pub fn update(&mut self, name: &str, details: Value, message: String) {
        match self.active.get_mut(name) {
            Some(alarm) => (alarm.details, alarm.message) = (details, message),
            None => self.activate(name, details, message),
        }
    }

    /// Adds a past alarm that never was active, without a log line or a message: an event that needs no operator now.
    pub fn add_to_history(&mut self, name: &str, details: Value, message: String) {
        let at = self.next_time();
        let alarm =
            Alarm { name: name.to_owned(), details, message, activated_at: at, deactivated_at: Some(at) };
        self.records.put(&alarm);
        self.past.push_back(alarm);
        self.forget_old();
    }

    /// Returns a time of activation that no other alarm has.
    fn next_time(&self) -> u64 {
        let latest = self.active.values().chain(&self.past).map(|alarm| alarm.activated_at).max();
        now().max(latest.map_or(0, |at| at + 1))
    }

    /// Deactivates an alarm. Returns `false` if none of that name is active.
    pub fn deactivate(&mut self, name: &str) -> bool {
        let Some(mut alarm) = self.active.remove(name) else { return false };
        if self.settings.actions.log {
            tracing::warn!("Alarm {name} is deactivated");
        }
        alarm.deactivated_at = Some(now().max(alarm.activated_at));
        self.records.put(&alarm);
        let at = self.past.partition_point(|past| past.activated_at < alarm.activated_at);
        self.past.insert(at, alarm.clone());
        self.forget_old();
        self.report(alarm);
        true
    }

    /// Returns the active alarms, by name.
    pub fn active(&self) -> impl Iterator<Item = &Alarm> {
        self.active.values()
    }

    /// Returns a view of the problems among the active alarms, for other threads.
    pub fn problems(&self) -> Problems {
        self.problems.clone()
    }

    /// Returns the past alarms, the latest first.
    pub fn past(&mut self) -> impl Iterator<Item = &Alarm> {
        self.forget_old();
        self.past.iter().rev()
    }

    /// Deletes the past alarms.
    pub fn clear_past(&mut self) {
        for alarm in std::mem::take(&mut self.past) {
            self.records.remove(&alarm);
        }
    }

    /// Sets the alarm about listeners that are closed because of a fault. Each fault is the listener with the reason; none
    /// deactivates the alarm.
    pub fn set_listener_faults(&mut self, faults: &[(String, String)]) {
        let (of_mqtt, of_gateways): (Vec<_>, Vec<_>) =
            faults.iter().partition(|(id, _)| id.starts_with("mqtt:"));
        for (name, faults) in [("listener_closed", of_mqtt), ("listener_closed/gateways", of_gateways)] {
            self.deactivate(name);
            if faults.is_empty() {
                continue;
            }
            let details = faults.iter().map(|(id, why)| (id.clone(), why.clone().into()));
            let sentences: Vec<String> =
                faults.iter().map(|(id, why)| format!("{id} is closed: {why}")).collect();
            self.activate(name, Value::Object(details.collect()), sentences.join("; "));
        }
    }

    /// Raises the alarm about settings of EMQX 5 that keep clients out and have no effect here, if there are any.
    pub fn set_ignored_access(&mut self, settings: &[String]) {
        if !settings.is_empty() {
            let message = format!("Settings of EMQX 5 are not applied: {}", settings.join("; "));
            self.activate("access_settings_ignored", json!({ "settings": settings }), message);
        }
    }

    /// Sets the alarm about memory, with the bytes used and the limit. `None` deactivates it.
    pub fn set_memory_shortage(&mut self, metrics: Option<(u64, u64)>) {
        let Some((used, limit)) = metrics else {
            self.deactivate("high_memory_usage");
            return;
        };
        let message = format!("{used} of {limit} bytes of memory are used");
        self.update("high_memory_usage", json!({ "used": used, "limit": limit }), message);
    }

    /// Deletes the past alarms that are beyond the limits of the settings.
    fn forget_old(&mut self) {
        let config::Alarms { size_limit, validity_period, .. } = self.settings;
        let oldest = now().saturating_sub(u64::try_from(validity_period.as_micros()).unwrap_or(u64::MAX));
        let records = &self.records;
        self.past.retain(|alarm| {
            let is_kept = alarm.deactivated_at.is_some_and(|at| at > oldest);
            if !is_kept {
                records.remove(alarm);
            }
            is_kept
        });
        while self.past.len() > size_limit
            && let Some(alarm) = self.oldest_of_most_frequent().and_then(|at| self.past.remove(at))
        {
            self.records.remove(&alarm);
        }
    }

    /// Returns the position of the past alarm to delete first. An alarm that comes and goes must not displace that of a dead member.
    fn oldest_of_most_frequent(&self) -> Option<usize> {
        let mut counts = BTreeMap::<&str, (usize, Reverse<usize>)>::new();
        for (at, alarm) in self.past.iter().enumerate() {
            let family = alarm.name.split('/').next().unwrap_or_default();
            counts.entry(family).or_insert((0, Reverse(at))).0 += 1;
        }
        counts.into_values().max().map(|(_, Reverse(at))| at)
    }

    fn report(&self, alarm: Alarm) {
        if row_of(&alarm.name).is_some() {
            self.problems.set(self.active.keys().map(String::as_str));
        }
        if let Some(publish) = self.publish.as_ref().filter(|_| self.settings.actions.publish) {
            publish(alarm);
        }
    }
}

/// The alarms on disk. The key of each is the time of its activation.
struct Records {
    space: Space,
    disk: Disk,
}

impl Records {
    fn put(&self, alarm: &Alarm) {
        let value = serde_json::to_vec(alarm).expect("an alarm always becomes JSON").into();
        self.write(Change::Put { key: alarm.activated_at.to_be_bytes().into(), value });
    }

    fn remove(&self, alarm: &Alarm) {
        self.write(Change::Remove { key: alarm.activated_at.to_be_bytes().into() });
    }

    fn write(&self, change: Change) {
        self.disk.write(Write { space: self.space.clone(), change, done: None });
    }
}

/// Microseconds since 1970.
fn now() -> u64 {
    Clock::epoch().0 * 1000
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;
    use std::rc::Rc;
    use std::time::Duration;

    use super::*;

    /// Runs `work` with the alarms in `dir`, and ends when its records are on disk.
    fn with_alarms<T>(
        dir: &std::path::Path,
        settings: config::Alarms,
        work: impl FnOnce(&mut Alarms) -> T,
    ) -> T {
        let store = Store::open(dir).expect("opens");
        let disk = platform::disk::start(store.clone()).expect("starts");
        let result = work(&mut Alarms::open(&store, disk.disk(), settings).expect("reads"));
        disk.stop();
        result
    }

    fn names<'a>(alarms: impl Iterator<Item = &'a Alarm>) -> Vec<String> {
        alarms.map(|alarm| alarm.name.clone()).collect()
    }

    #[test]
    fn an_alarm_is_reported_once_when_it_begins_and_once_when_it_ends() {
        let dir = tempfile::tempdir().expect("a directory");
        let reports = Rc::new(RefCell::new(Vec::new()));
        let sink = reports.clone();
        with_alarms(dir.path(), config::Alarms::default(), |alarms| {
            alarms.on_change(Box::new(move |alarm| sink.borrow_mut().push((alarm.word(), alarm.to_json()))));
            alarms.deactivate("partition");
            for node in ["a@h", "b@h"] {
                let message = format!("Partition occurs at node {node}");
                alarms.activate("partition", json!({ "occurred": node }), message);
            }
            alarms.deactivate("partition");
            alarms.deactivate("partition");
        });
        let reports = reports.borrow();
        assert_eq!(reports.iter().map(|(word, _)| *word).collect::<Vec<_>>(), ["activate", "deactivate"]);
        assert_eq!(reports[0].1["details"]["occurred"], "a@h");
        assert_eq!(
            (&reports[0].1["activated"], &reports[0].1["deactivate_at"]),
            (&json!(true), &json!("infinity"))
        );
        assert!(reports[1].1["deactivate_at"].as_u64() >= reports[0].1["activate_at"].as_u64());
    }

    #[test]
    fn alarms_of_clients_displace_neither_a_problem_nor_its_history() {
        let dir = tempfile::tempdir().expect("a directory");
        with_alarms(dir.path(), config::Alarms { size_limit: 3, ..config::Alarms::default() }, |alarms| {
            let of_clients: Vec<String> = (0..ACTIVE_MAX).map(|n| format!("conn_congestion/{n}")).collect();
            alarms.activate("node_down/a@h", json!({}), String::new());
            alarms.deactivate("node_down/a@h");
            of_clients.iter().for_each(|name| alarms.activate(name, json!({}), String::new()));
            alarms.activate("sessions_no_quorum", json!({}), String::new());
            assert_eq!(alarms.problems().rows()[0].alarm, "sessions_no_quorum");
            assert!(of_clients.iter().all(|name| alarms.deactivate(name)));
            assert_eq!(names(alarms.past()), ["conn_congestion/999", "conn_congestion/998", "node_down/a@h"]);
        });
    }

    #[test]
    fn past_alarms_survive_a_restart_within_their_limits() {
        let dir = tempfile::tempdir().expect("a directory");
        let settings = config::Alarms { size_limit: 3, ..config::Alarms::default() };
        with_alarms(dir.path(), settings, |alarms| {
            for name in ["a", "b", "c", "d", "lasting"] {
                alarms.activate(name, json!({}), name.to_owned());
            }
            assert!(["d", "c", "b", "a"].iter().all(|name| alarms.deactivate(name)));
            assert_eq!(
                (names(alarms.active()), names(alarms.past())),
                (vec!["lasting".into()], vec!["d".into(), "c".into(), "b".into()])
            );
        });
        with_alarms(dir.path(), settings, |alarms| {
            assert_eq!(
                (alarms.active().count(), names(alarms.past())),
                (0, vec!["lasting".into(), "d".into(), "c".into()])
            );
            assert!(alarms.past().all(|alarm| alarm.deactivated_at >= Some(alarm.activated_at)));
            alarms.clear_past();
            alarms.activate("after", json!({}), "after".into());
        });
        let settings = config::Alarms { validity_period: Duration::ZERO, ..settings };
        with_alarms(dir.path(), settings, |alarms| {
            assert_eq!(alarms.past().count(), 0);
        });
    }
}
