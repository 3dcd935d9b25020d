//! Alarms: conditions that need an operator. Each is activated when it begins and deactivated when it is over, and reported in
//! the log file and under `$SYS/brokers/NODE/alarms/`. Past alarms are kept for a while, also over a restart of the node.

mod kinds;
pub mod problems;

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};

use platform::Clock;
use platform::disk::{Change, Disk, RecordWrite};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use store::{Space, Store, StoreError};

use crate::alarms::problems::{ActiveProblems, problem_kind_of};

pub use kinds::{AlarmKind, AlarmName};

/// Maximum number of active alarms, not counting those that affect clients or data. Each client can cause an alarm.
const ACTIVE_MAX: usize = 1000;

/// One alarm, with the fields that EMQ X 4.4 publishes.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Alarm {
    /// Name of the alarm condition. At most one alarm of each name is active.
    pub name: String,
    /// Machine-readable details.
    pub details: Value,
    /// Human-readable description.
    pub message: String,
    /// Activation time in microseconds since 1970. It is unique among the alarms of a node.
    pub activated_at: u64,
    /// Deactivation time in microseconds since 1970; `None` while the alarm is active.
    pub deactivated_at: Option<u64>,
}

impl Alarm {
    /// Returns the last level of the topic under which the alarm is published: `activate` or `deactivate`.
    pub fn topic_suffix(&self) -> &'static str {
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
    /// Deactivated alarms, ordered by activation time, oldest first.
    past: VecDeque<Alarm>,
    problems: ActiveProblems,
    settings: config::Alarms,
    records: AlarmStorage,
    publish: Option<Box<dyn Fn(Alarm)>>,
}

impl Alarms {
    /// Loads the alarms from disk. Alarms that were active when the node stopped are moved to the history.
    pub fn open(store: &Store, disk: Disk, settings: config::Alarms) -> Result<Alarms, StoreError> {
        let records = AlarmStorage { space: store.space("alarms")?, disk };
        let mut past = VecDeque::new();
        for record in store.scan(&records.space)? {
            let (key, value) = record?;
            let Ok(mut alarm) = serde_json::from_slice::<Alarm>(&value) else {
                records.write(Change::Remove { key: key.to_vec().into() });
                continue;
            };
            if alarm.deactivated_at.is_none() {
                alarm.deactivated_at = Some(now_micros());
                records.put(&alarm);
            }
            past.push_back(alarm);
        }
        let mut alarms = Alarms {
            active: BTreeMap::new(),
            past,
            problems: ActiveProblems::default(),
            settings,
            records,
            publish: None,
        };
        alarms.prune_history();
        Ok(alarms)
    }

    /// Sets the function that is called when an alarm is activated or deactivated.
    pub fn set_change_callback(&mut self, publish: Box<dyn Fn(Alarm)>) {
        self.publish = Some(publish);
    }

    /// Applies new settings, also to the past alarms.
    pub fn configure(&mut self, settings: config::Alarms) {
        self.settings = settings;
        self.prune_history();
    }

    /// Activates an alarm, unless one of that name is active.
    pub fn activate(&mut self, name: impl Into<AlarmName>, details: Value, message: String) {
        let name: AlarmName = name.into();
        let name = name.as_str();
        if self.active.contains_key(name) || (self.active.len() >= ACTIVE_MAX && problem_kind_of(name).is_none()) {
            return;
        }
        if self.settings.actions.log {
            tracing::warn!("Alarm {name} is activated, {message}");
        }
        let activated_at = self.unique_activation_time();
        let alarm = Alarm { name: name.to_owned(), details, message, activated_at, deactivated_at: None };
        self.records.put(&alarm);
        self.active.insert(alarm.name.clone(), alarm.clone());
        self.announce_change(alarm);
    }

    /// Activates an alarm, or updates it if it is active. Updated details reach the disk and `$SYS` only on deactivation.
    pub fn update(&mut self, name: impl Into<AlarmName>, details: Value, message: String) {
        let name: AlarmName = name.into();
        match self.active.get_mut(name.as_str()) {
            Some(alarm) => (alarm.details, alarm.message) = (details, message),
            None => self.activate(name, details, message),
        }
    }

    /// Records an event that needs no operator action in the alarm history, without logging or publishing it.
    pub fn add_to_history(&mut self, name: &AlarmName, details: Value, message: String) {
        let at = self.unique_activation_time();
        let alarm =
            Alarm { name: name.as_str().to_owned(), details, message, activated_at: at, deactivated_at: Some(at) };
        self.records.put(&alarm);
        self.past.push_back(alarm);
        self.prune_history();
    }

    /// Returns a time of activation that no other alarm has.
    fn unique_activation_time(&self) -> u64 {
        let latest = self.active.values().chain(&self.past).map(|alarm| alarm.activated_at).max();
        now_micros().max(latest.map_or(0, |at| at + 1))
    }

    /// Deactivates an alarm if it is active.
    pub fn deactivate(&mut self, name: impl Into<AlarmName>) {
        self.try_deactivate(name.into().as_str());
    }

    /// Deactivates an alarm by a name that an operator may have typed. Returns `false` if none of that name is active.
    pub fn try_deactivate(&mut self, name: &str) -> bool {
        let Some(mut alarm) = self.active.remove(name) else { return false };
        if self.settings.actions.log {
            tracing::warn!("Alarm {name} is deactivated");
        }
        alarm.deactivated_at = Some(now_micros().max(alarm.activated_at));
        self.records.put(&alarm);
        let at = self.past.partition_point(|past| past.activated_at < alarm.activated_at);
        self.past.insert(at, alarm.clone());
        self.prune_history();
        self.announce_change(alarm);
        true
    }

    /// Returns the active alarms, by name.
    pub fn active(&self) -> impl Iterator<Item = &Alarm> {
        self.active.values()
    }

    /// Returns a handle through which other threads can read the active alarms that are classified as problems.
    pub fn active_problems(&self) -> ActiveProblems {
        self.problems.clone()
    }

    /// Returns the deactivated alarms, newest first.
    pub fn history(&mut self) -> impl Iterator<Item = &Alarm> {
        self.prune_history();
        self.past.iter().rev()
    }

    /// Deletes the history of deactivated alarms.
    pub fn clear_history(&mut self) {
        for alarm in std::mem::take(&mut self.past) {
            self.records.remove(&alarm);
        }
    }

    /// Sets the alarm about listeners that are closed because of a fault. Each fault is a listener id and a reason. An empty
    /// list deactivates the alarm.
    pub fn set_listener_faults(&mut self, faults: &[(String, String)]) {
        let (of_mqtt, of_gateways): (Vec<_>, Vec<_>) = faults.iter().partition(|(id, _)| id.starts_with("mqtt:"));
        let kind = AlarmKind::ListenerClosed;
        for (name, faults) in [(AlarmName::from(kind), of_mqtt), (kind.of("gateways"), of_gateways)] {
            self.deactivate(&name);
            if faults.is_empty() {
                continue;
            }
            let details = faults.iter().map(|(id, why)| (id.clone(), why.clone().into()));
            let sentences: Vec<String> = faults.iter().map(|(id, why)| format!("{id} is closed: {why}")).collect();
            self.activate(name, Value::Object(details.collect()), sentences.join("; "));
        }
    }

    /// Raises an alarm if the configuration has access control settings of EMQX 5, which this broker ignores.
    pub fn warn_ignored_access_settings(&mut self, settings: &[String]) {
        if !settings.is_empty() {
            let message = format!("Settings of EMQX 5 are not applied: {}", settings.join("; "));
            self.activate(AlarmKind::AccessSettingsIgnored, json!({ "settings": settings }), message);
        }
    }

    /// Sets the alarm about memory, with the bytes used and the limit. `None` deactivates it.
    pub fn set_memory_shortage(&mut self, metrics: Option<(u64, u64)>) {
        let Some((used, limit)) = metrics else {
            self.deactivate(AlarmKind::HighMemoryUsage);
            return;
        };
        let message = format!("{used} of {limit} bytes of memory are used");
        self.update(AlarmKind::HighMemoryUsage, json!({ "used": used, "limit": limit }), message);
    }

    /// Deletes the deactivated alarms that exceed the configured history size or age.
    fn prune_history(&mut self) {
        let config::Alarms { size_limit, validity_period, .. } = self.settings;
        let oldest = now_micros().saturating_sub(u64::try_from(validity_period.as_micros()).unwrap_or(u64::MAX));
        let records = &self.records;
        self.past.retain(|alarm| {
            let is_kept = alarm.deactivated_at.is_some_and(|at| at > oldest);
            if !is_kept {
                records.remove(alarm);
            }
            is_kept
        });
        while self.past.len() > size_limit
            && let Some(alarm) = self.index_to_evict().and_then(|at| self.past.remove(at))
        {
            self.records.remove(&alarm);
        }
    }

    /// Returns the index of the oldest past alarm of the most frequent kind, so that a flapping alarm cannot evict rare
    /// ones.
    fn index_to_evict(&self) -> Option<usize> {
        let mut counts = BTreeMap::<&str, (usize, Reverse<usize>)>::new();
        for (at, alarm) in self.past.iter().enumerate() {
            let family = alarm.name.split('/').next().unwrap_or_default();
            counts.entry(family).or_insert((0, Reverse(at))).0 += 1;
        }
        counts.into_values().max().map(|(_, Reverse(at))| at)
    }

    fn announce_change(&self, alarm: Alarm) {
        if problem_kind_of(&alarm.name).is_some() {
            self.problems.set(self.active.keys().map(String::as_str));
        }
        if let Some(publish) = self.publish.as_ref().filter(|_| self.settings.actions.publish) {
            publish(alarm);
        }
    }
}

/// The alarms on disk. The key of each is the time of its activation.
struct AlarmStorage {
    space: Space,
    disk: Disk,
}

impl AlarmStorage {
    fn put(&self, alarm: &Alarm) {
        let value = serde_json::to_vec(alarm).expect("an alarm always becomes JSON").into();
        self.write(Change::Put { key: alarm.activated_at.to_be_bytes().into(), value });
    }

    fn remove(&self, alarm: &Alarm) {
        self.write(Change::Remove { key: alarm.activated_at.to_be_bytes().into() });
    }

    fn write(&self, change: Change) {
        self.disk.write(RecordWrite { space: self.space.clone(), change, done: None });
    }
}

/// Returns the current time in microseconds since 1970.
fn now_micros() -> u64 {
    Clock::epoch().0 * 1000
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;
    use std::rc::Rc;
    use std::time::Duration;

    use super::*;

    /// Runs `work` with the alarms in `dir`, and ends when its records are on disk.
    fn with_alarms<T>(dir: &std::path::Path, settings: config::Alarms, work: impl FnOnce(&mut Alarms) -> T) -> T {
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
            alarms.set_change_callback(Box::new(move |alarm| {
                sink.borrow_mut().push((alarm.topic_suffix(), alarm.to_json()))
            }));
            alarms.deactivate(AlarmKind::Partition);
            for node in ["a@h", "b@h"] {
                let message = format!("Partition occurs at node {node}");
                alarms.activate(AlarmKind::Partition, json!({ "occurred": node }), message);
            }
            alarms.deactivate(AlarmKind::Partition);
            alarms.deactivate(AlarmKind::Partition);
        });
        let reports = reports.borrow();
        assert_eq!(reports.iter().map(|(word, _)| *word).collect::<Vec<_>>(), ["activate", "deactivate"]);
        assert_eq!(reports[0].1["details"]["occurred"], "a@h");
        assert_eq!((&reports[0].1["activated"], &reports[0].1["deactivate_at"]), (&json!(true), &json!("infinity")));
        assert!(reports[1].1["deactivate_at"].as_u64() >= reports[0].1["activate_at"].as_u64());
    }

    #[test]
    fn alarms_of_clients_displace_neither_a_problem_nor_its_history() {
        let dir = tempfile::tempdir().expect("a directory");
        with_alarms(dir.path(), config::Alarms { size_limit: 3, ..config::Alarms::default() }, |alarms| {
            let of_clients: Vec<AlarmName> = (0..ACTIVE_MAX).map(|n| AlarmKind::ConnCongestion.of(n)).collect();
            alarms.activate(AlarmKind::NodeDown.of("a@h"), json!({}), String::new());
            alarms.deactivate(AlarmKind::NodeDown.of("a@h"));
            of_clients.iter().for_each(|name| alarms.activate(name, json!({}), String::new()));
            alarms.activate(AlarmKind::SessionsNoQuorum, json!({}), String::new());
            assert_eq!(alarms.active_problems().kinds()[0].alarm, "sessions_no_quorum");
            assert!(of_clients.iter().all(|name| alarms.try_deactivate(name.as_str())));
            assert_eq!(names(alarms.history()), ["conn_congestion/999", "conn_congestion/998", "node_down/a@h"]);
        });
    }

    #[test]
    fn past_alarms_survive_a_restart_within_their_limits() {
        let dir = tempfile::tempdir().expect("a directory");
        let settings = config::Alarms { size_limit: 3, ..config::Alarms::default() };
        with_alarms(dir.path(), settings, |alarms| {
            for node in ["a", "b", "c", "d", "lasting"] {
                alarms.activate(AlarmKind::NodeDown.of(node), json!({}), node.to_owned());
            }
            assert!(["d", "c", "b", "a"].iter().all(|node| alarms.try_deactivate(&format!("node_down/{node}"))));
            assert_eq!(names(alarms.active()), ["node_down/lasting"]);
            assert_eq!(names(alarms.history()), ["node_down/d", "node_down/c", "node_down/b"]);
        });
        with_alarms(dir.path(), settings, |alarms| {
            assert_eq!(alarms.active().count(), 0);
            assert_eq!(names(alarms.history()), ["node_down/lasting", "node_down/d", "node_down/c"]);
            assert!(alarms.history().all(|alarm| alarm.deactivated_at >= Some(alarm.activated_at)));
            alarms.clear_history();
            alarms.activate(AlarmKind::Partition, json!({}), "after".into());
        });
        let settings = config::Alarms { validity_period: Duration::ZERO, ..settings };
        with_alarms(dir.path(), settings, |alarms| {
            assert_eq!(alarms.history().count(), 0);
        });
    }
}
