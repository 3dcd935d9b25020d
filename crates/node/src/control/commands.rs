//! Commands of other threads and tasks of this node.

use std::collections::BTreeMap;

use cluster::{Cause, CommandId, Digest, NodeName};

use super::Control;
use super::message::{AlarmCommand, ControlCommand};
use super::wire_ids::{CLIENTS, EXCLUSIVE, GROUPS, PERSISTENT_GROUPS, REQUEST_API, ROUTES};
use crate::alarms::Alarms;
use crate::shard::message::answer;
use crate::status::ClusterStatus;

impl Control {
    pub(super) fn execute(&mut self, command: ControlCommand) {
        // Several commands take the lock of the retained messages themselves.
        self.fx.data.release_lock();
        match command {
            ControlCommand::Uptime(reply) => answer(reply, self.started.elapsed()),
            ControlCommand::Status(reply) => answer(reply, self.cluster_status()),
            ControlCommand::ClusterId(reply) => answer(reply, self.node.identity().cluster),
            ControlCommand::PendingLeaveNotices { cluster, reply } => {
                answer(reply, self.node.pending_leave_notices(cluster));
            }
            ControlCommand::Cluster(command, reply) => {
                self.command_serial += 1;
                let id = CommandId(self.command_serial);
                self.fx.commands.insert(id, reply);
                let now = self.fx.clock.cluster_now();
                self.node.command(id, command, now, &mut self.fx);
            }
            ControlCommand::DiscoveryState(reply) => {
                let status = self.node.status();
                let state = discovery::NodeState {
                    rank: self.update_rank(),
                    missed_by: self.node.vacancy().map(|vacancy| vacancy.cluster),
                    stays_out: self.node.discovery() != cluster::Discovery::On,
                    running: status.running,
                    stopped: status.stopped,
                };
                answer(reply, state);
            }
            ControlCommand::DiscoverySwitch(reply) => answer(reply, self.node.discovery()),
            ControlCommand::DialDiscovered(name) => {
                let now = self.fx.clock.cluster_now();
                self.node.dial_discovered(&name, now, &mut self.fx);
            }
            ControlCommand::AskMember { name, body, limit, reply } => {
                let Some(id) = self.node.member_named(&name).map(|member| member.id) else {
                    return answer(reply, Err(Cause::NodeNotInCluster));
                };
                let now = self.fx.clock.cluster_now();
                match self.node.request(id, REQUEST_API, &body, limit, now) {
                    Ok(request) => drop(self.fx.requests.insert(request, reply)),
                    Err(cause) => answer(reply, Err(cause)),
                }
            }
            ControlCommand::Respond { request, body } => self.node.respond(request, Ok(&body)),
            ControlCommand::DuplicateNodes { mut nodes, reply } => {
                let is_duplicate = |name| self.node.has_duplicate(&name);
                nodes.retain(|node| NodeName::parse(node).is_ok_and(is_duplicate));
                answer(reply, nodes);
            }
            ControlCommand::Stances(reply) => self.ask_stances(reply),
            ControlCommand::HasQueuedHandoffs(reply) => answer(reply, !self.fx.handoffs.is_empty()),
            ControlCommand::CatchUp(reply) => answer(reply, self.catch_up()),
            ControlCommand::UnreachedNodes(reply) => answer(reply, self.unreached()),
            ControlCommand::LaneLags(lags) => self.report_lags(&lags),
            ControlCommand::Links { backlogs, reply } => answer(reply, self.member_links(&backlogs)),
            ControlCommand::Events(reply) => answer(reply, self.recent_events.latest_first()),
            ControlCommand::Metrics(reply) => answer(reply, self.metrics()),
            ControlCommand::Routes(reply) => answer(reply, self.fx.routes()),
            ControlCommand::SharedGroups(reply) => answer(reply, self.fx.shared_groups()),
            ControlCommand::BackupDir(reply) => answer(reply, self.fx.data.backup_dir()),
            ControlCommand::MoveDataAside(why, reply) => answer(reply, self.move_data_aside(&why)),
            ControlCommand::StartAnew => self.start_anew(),
            ControlCommand::AwaitedRules(reply) => answer(reply, self.rules_arrived_at()),
            ControlCommand::RulesRun(arrived_at, reply) => {
                self.note_rules_run(arrived_at);
                answer(reply, ());
            }
            ControlCommand::Records(command) => self.execute_on_records(command),
            ControlCommand::Alarms(command) => execute_on_alarms(&mut self.alarms, command),
        }
    }

    fn cluster_status(&self) -> ClusterStatus {
        let status = self.node.status();
        let names = |names: Vec<NodeName>| names.into_iter().map(|name| name.to_string()).collect();
        let text = |digest: Digest| format!("{:016x}/{}", digest.sum, digest.count);
        let mut digests: BTreeMap<String, BTreeMap<String, String>> = BTreeMap::new();
        for table in self.node.table_digests() {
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
            ("retained", cluster::Records::buckets(&*self.fx.data.retained.read()).digest()),
            ("access", cluster::Records::buckets(&self.fx.data.access).digest()),
            ("members", self.node.members_digest()),
        ];
        let replicated = replicated.map(|(word, digest)| (word.to_owned(), text(digest)));
        digests.entry("cluster".into()).or_default().extend(replicated);
        ClusterStatus { running_nodes: names(status.running), stopped_nodes: names(status.stopped), digests }
    }
}

fn execute_on_alarms(alarms: &mut Alarms, command: AlarmCommand) {
    match command {
        AlarmCommand::Active(reply) => answer(reply, alarms.active().cloned().collect()),
        AlarmCommand::Past(reply) => answer(reply, alarms.past().cloned().collect()),
        AlarmCommand::ClearPast => alarms.clear_past(),
        AlarmCommand::Activate { name, details, message } => alarms.activate(&name, details, message),
        AlarmCommand::Update { name, details, message } => alarms.update(&name, details, message),
        AlarmCommand::Deactivate { name, reply } => answer(reply, alarms.deactivate(&name)),
        AlarmCommand::Configure(settings) => alarms.configure(settings),
        AlarmCommand::ListenerFaults(faults) => alarms.set_listener_faults(&faults),
        AlarmCommand::MemoryShortage(metrics) => alarms.set_memory_shortage(metrics),
    }
}
