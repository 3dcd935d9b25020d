//! Executes the commands that other threads and tasks of this node send to the control thread.

use std::collections::BTreeMap;

use cluster::bus::handshake::Peer;
use cluster::member::{Member, State};
use cluster::{Admission, Cause, Circumstances, CommandId, Digest, NodeName};

use super::Control;
use super::message::{AlarmCommand, ControlCommand};
use super::wire_ids::{ACCESS, CLIENTS, EXCLUSIVE, GROUPS, PERSISTENT_GROUPS, REQUEST_API, ROUTES};
use crate::alarms::Alarms;
use crate::shard::message::send_reply;
use crate::status::ClusterStatus;

impl Control {
    pub(super) fn execute(&mut self, command: ControlCommand) {
        // Release the lock on the retained messages first, because several commands take it themselves.
        self.data().release_retained_lock();
        match command {
            ControlCommand::Uptime(reply) => send_reply(reply, self.io().started.elapsed()),
            ControlCommand::Status(reply) => send_reply(reply, self.cluster_status()),
            ControlCommand::ClusterId(reply) => send_reply(reply, self.machine.node.identity().cluster),
            ControlCommand::PendingLeaveNotices { cluster, reply } => {
                send_reply(reply, self.machine.node.pending_leave_notices(cluster));
            }
            ControlCommand::Cluster(command, reply) => {
                self.command_serial += 1;
                let id = CommandId(self.command_serial);
                self.machine.driver_mut().commands.insert(id, reply);
                self.machine.input(|node, now, fx| node.run_command(id, command, now, fx));
            }
            ControlCommand::Admission { peer, is_near, reply } => send_reply(reply, self.admission_of(&peer, is_near)),
            ControlCommand::DiscoveryState(reply) => {
                let status = self.machine.node.status();
                let is_removed = |it: &&Member| matches!(it.state, State::Left | State::ForcedOut);
                let state = discovery::NodeState {
                    removed: self.machine.node.member_records().filter(is_removed).map(|it| it.name.clone()).collect(),
                    rank: self.update_rank(),
                    has_data: self.has_data(),
                    missed_by: self.machine.node.replaced_member().map(|replaced_member| replaced_member.cluster),
                    mode: self.machine.node.discovery_mode(),
                    running: status.running,
                    stopped: status.stopped,
                };
                send_reply(reply, state);
            }
            ControlCommand::DiscoverySwitch(reply) => send_reply(reply, self.machine.node.discovery_mode()),
            ControlCommand::DialDiscovered(name) => {
                self.machine.input(|node, now, fx| node.dial_discovered(&name, now, fx));
            }
            ControlCommand::AskMember { name, body, limit, reply } => {
                let Some(id) = self.machine.node.member_named(&name).map(|member| member.id) else {
                    return send_reply(reply, Err(Cause::NodeNotInCluster));
                };
                let reply = |answer: Result<&[u8], _>| send_reply(reply, answer.map(<[u8]>::to_vec));
                self.machine.request(id, REQUEST_API, &body, limit, Box::new(reply));
            }
            ControlCommand::Respond { request, body } => self.machine.node.respond(request, Ok(&body)),
            ControlCommand::DuplicateNodes { mut nodes, reply } => {
                let is_duplicate = |name| self.machine.node.has_duplicate(&name);
                nodes.retain(|node| NodeName::parse(node).is_ok_and(is_duplicate));
                send_reply(reply, nodes);
            }
            ControlCommand::HandoffStatuses(reply) => {
                let statuses = self.machine.ask_handoff_statuses();
                platform::task::spawn_local(async move { send_reply(reply, statuses.await) });
            }
            ControlCommand::HasQueuedHandoffs(reply) => send_reply(reply, self.machine.has_queued_handoffs()),
            ControlCommand::CatchUp(reply) => send_reply(reply, self.machine.catch_up_progress()),
            ControlCommand::UnreachedNodes(reply) => send_reply(reply, self.machine.unreached_peers()),
            ControlCommand::LaneLags(lags) => self.update_lag_alarm(&lags),
            ControlCommand::Links { backlogs, reply } => send_reply(reply, self.member_links(&backlogs)),
            ControlCommand::Events(reply) => send_reply(reply, self.recent_events.latest_first()),
            ControlCommand::Metrics(reply) => send_reply(reply, self.metrics()),
            ControlCommand::Routes(reply) => send_reply(reply, self.machine.routes()),
            ControlCommand::SharedGroups(reply) => send_reply(reply, self.machine.shared_groups()),
            ControlCommand::BackupDir(reply) => send_reply(reply, self.data().backup_dir()),
            ControlCommand::MoveDataAside(why, reply) => send_reply(reply, self.move_data_aside(&why)),
            ControlCommand::StartAnew => self.machine.resume_after_wipe(),
            ControlCommand::AwaitedRules(reply) => send_reply(reply, self.machine.rules_arrived_at()),
            ControlCommand::RulesRun(arrived_at, reply) => {
                self.machine.record_rules_running(arrived_at);
                send_reply(reply, ());
            }
            ControlCommand::Records(command) => self.execute_record_command(command),
            ControlCommand::Alarms(command) => execute_alarm_command(&mut self.alarms, command),
        }
    }

    fn admission_of(&self, peer: &Peer, is_near: bool) -> Admission {
        // A joining node does not know yet whether its new cluster has a login.
        let is_joining = self.machine.node.awaits_map(ACCESS);
        let is_closed = is_joining || self.shared.access_control.lists().latches.is_closed(auth::Latch::Joins);
        let listing = self.io().discovery.listing_of(&peer.name);
        match self.machine.node.admission_of(peer, Circumstances { is_near, is_closed, listing }) {
            Admission::AsGuest | Admission::Refused(_) if is_joining => Admission::Refused(Cause::JoinInProgress),
            admission => admission,
        }
    }

    fn cluster_status(&self) -> ClusterStatus {
        let status = self.machine.node.status();
        let names = |names: Vec<NodeName>| names.into_iter().map(|name| name.to_string()).collect();
        let text = |digest: Digest| format!("{:016x}/{}", digest.sum, digest.count);
        let mut digests: BTreeMap<String, BTreeMap<String, String>> = BTreeMap::new();
        for table in self.machine.node.table_digests() {
            let word = match table.table {
                ROUTES => "routes",
                GROUPS => "shared",
                CLIENTS => "clients",
                EXCLUSIVE => "exclusive",
                PERSISTENT_GROUPS => "shared_lasting",
                _ => continue,
            };
            digests.entry(table.node.to_string()).or_default().insert(word.into(), text(table.digest));
        }
        // Replicated maps are the same on all nodes, so they are listed under the cluster.
        let replicated = [
            ("retained", cluster::Records::buckets(&*self.shared.retained.read()).digest()),
            ("access", cluster::Records::buckets(&self.io().data.access).digest()),
            ("members", self.machine.node.members_digest()),
        ];
        let replicated = replicated.map(|(word, digest)| (word.to_owned(), text(digest)));
        digests.entry("cluster".into()).or_default().extend(replicated);
        let node = &self.machine.node;
        let cleaned =
            node.member_records().filter(|it| it.state == State::Cleaned && node.member_named(&it.name).is_none());
        let autocleaned_nodes = cleaned.map(|it| (it.name.to_string(), it.since)).collect();
        ClusterStatus {
            running_nodes: names(status.running),
            stopped_nodes: names(status.stopped),
            autocleaned_nodes,
            digests,
        }
    }
}

fn execute_alarm_command(alarms: &mut Alarms, command: AlarmCommand) {
    match command {
        AlarmCommand::Active(reply) => send_reply(reply, alarms.active().cloned().collect()),
        AlarmCommand::Past(reply) => send_reply(reply, alarms.history().cloned().collect()),
        AlarmCommand::ClearPast => alarms.clear_history(),
        AlarmCommand::Activate { name, details, message } => alarms.activate(name, details, message),
        AlarmCommand::Update { name, details, message } => alarms.update(name, details, message),
        AlarmCommand::Deactivate { name, reply } => send_reply(reply, alarms.try_deactivate(&name)),
        AlarmCommand::Configure(settings) => alarms.configure(settings),
        AlarmCommand::ListenerFaults(faults) => alarms.set_listener_faults(&faults),
        AlarmCommand::MemoryShortage(metrics) => alarms.set_memory_shortage(metrics),
    }
}
