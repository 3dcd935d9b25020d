//! The cast of a run, and the steps in which stories direct single devices.

use std::ops::Range;

use broker::replica::{SessionGroup, SessionGroups};
use mqtt::Version;
use rand::RngExt;

use super::device::{Device, Role};
use super::history::Audience;
use super::periods::Periods;
use super::traffic::Ending;
use super::{Run, Timer};
use crate::client::Client;

impl Run<'_> {
    pub(super) fn add_devices(&mut self) {
        use Audience::{Crowd, Everything, Group, Late, Limited, Live, OnePublisher, States, Wills, Workers};
        let audiences = [Everything, OnePublisher, Group, Wills, Group, Late, Limited, Live, Workers, Workers];
        let mut roles: Vec<_> =
            audiences.into_iter().chain((0..self.plan.crowd).map(Crowd)).map(Role::Subscriber).collect();
        roles.extend([Role::Mortal, Role::Delayer, Role::Feeder, Role::Clean, Role::Dispatcher]);
        roles.extend(std::iter::repeat_n(Role::Brief, if self.plan.is_pair { 4 } else { 1 }));
        roles.extend(std::iter::repeat_n(Role::Roamer, self.plan.roamers));
        roles.extend((self.plan.crowd > 0).then_some(Role::Broadcaster));
        if self.plan.is_quorum() {
            roles.extend([true, true, false].map(|keeps_id| Role::Presence { keeps_id }));
            roles.push(Role::Subscriber(States));
        }
        roles.into_iter().for_each(|role| _ = self.add_device(role));
        if self.plan.has_dead_host {
            self.cast_for_dead_host();
        }
        let is_prepared = |device: &Device| device.has_subscribed() && !(device.is_awake && device.stays_away());
        self.run_until("all clients have subscribed", |run| run.devices.iter().all(is_prepared));
    }

    /// Adds a subscriber and then its publisher, each with a session in one of these groups.
    pub(super) fn add_bystanders(&mut self, groups: SessionGroups) {
        for role in [Role::Subscriber(Audience::Bystander), Role::Neighbour] {
            let n = self.devices.len();
            let mut ids = (0..u32::MAX).map(|attempt| format!("c{n}.{attempt}"));
            let id = ids.find(|id| groups.contains(SessionGroup::subgroup_for(id.as_bytes())));
            self.add_device(role).client.id = id.expect("each group has client ids");
            self.run_until("a bystander is connected", |run| {
                run.devices[n].has_subscribed() && run.devices[n].client.is_connected()
            });
        }
    }

    pub(super) fn add_device(&mut self, role: Role) -> &mut Device {
        let (n, rng) = (self.devices.len(), &mut self.world.rng);
        let version = if role == Role::Brief || rng.random() { Version::V5 } else { Version::V311 };
        let is_persistent = match role {
            Role::Clean | Role::Subscriber(Audience::Live) => false,
            Role::Presence { keeps_id } => keeps_id && rng.random(),
            Role::Roamer => rng.random_ratio(3, 4),
            _ => true,
        };
        let mut client = Client::new(format!("c{n}{}", self.plan.id_suffix), version, is_persistent);
        client.keep_alive_secs = if role == Role::Mortal { 4 } else { [0, 8][rng.random_range(0..2)] };
        if role == Role::Brief {
            client.expiry_secs = rng.random_range(4..12);
        }
        self.devices.push(Device {
            client,
            role,
            session: Default::default(),
            filters: Default::default(),
            home: None,
            is_steady: role == Role::Subscriber(Audience::Live),
            is_awake: true,
            away_until: 0,
            attempts: Vec::new(),
            sent_at: 0,
            announced_at: None,
            owes_announcement: false,
            visits: vec![Periods::default(); self.plan.hosts],
            second_session: Periods::default(),
            stray_clean_start: Periods::default(),
        });
        self.after(1..50, Timer::Act(n));
        &mut self.devices[n]
    }

    pub(super) fn workers(&self) -> [usize; 2] {
        let first = self.position_of(Role::Subscriber(Audience::Workers));
        [first, first + 1]
    }

    pub(super) fn position_of(&self, role: Role) -> usize {
        self.devices.iter().position(|device| device.role == role).expect("the run has such a device")
    }

    pub(super) fn send_away(&mut self, n: usize) {
        self.end_connection(n, Ending::Close);
        self.devices[n].away_until = u64::MAX;
    }

    pub(super) fn call_back(&mut self, n: usize) {
        self.devices[n].away_until = 0;
        self.run_until("a device is back", |run| run.devices[n].client.is_connected());
    }

    /// Publishes messages for the workers. Returns their numbers when all are acknowledged.
    pub(super) fn dispatch(&mut self, count: u64) -> Range<u64> {
        let (n, first) = (self.position_of(Role::Dispatcher), self.history.messages.len() as u64);
        self.publish_many(n, count as usize);
        self.run_until("the jobs are acknowledged", |run| run.devices[n].client.pending.is_empty());
        first..first + count
    }

    pub(super) fn wake_absent_devices(&mut self) {
        for n in 0..self.devices.len() {
            if !std::mem::replace(&mut self.devices[n].is_awake, true) {
                self.after(1..400, Timer::Act(n));
            }
        }
    }

    pub(super) fn are_all_connected(&self) -> bool {
        let mut wanted = self.devices.iter().filter(|it| it.role != Role::Mortal && it.away_until != u64::MAX);
        wanted.all(|device| device.client.is_connected())
    }
}
