//! The phases of this node's membership: joining, leaving, and the wipe of the local data that both need.

use super::join::{Join, JoinStep};
use super::*;

/// The phase of this node's membership.
#[derive(Debug)]
pub(crate) enum MembershipPhase {
    /// No change is in progress.
    Stable,
    Joining(Join),
    /// The node leaves at that time, unless all others have left by then.
    Leaving(CommandId, u64),
    /// The layers above this crate are wiping their data. There are no links meanwhile.
    Wiping(AfterWipe),
}

/// The action to take once the local data is wiped.
#[derive(Debug, Clone)]
pub(crate) enum AfterWipe {
    Join(Join),
    /// Stay alone, and report to the command if there is one.
    Alone(Option<CommandId>),
}

impl MembershipPhase {
    pub fn is_wiping(&self) -> bool {
        matches!(self, Self::Wiping(_))
    }

    /// The name of the node to join.
    pub fn join_target(&self) -> Option<&NodeName> {
        match self {
            Self::Joining(join) => Some(&join.target),
            _ => None,
        }
    }

    pub fn wake_at(&self) -> Option<u64> {
        match self {
            Self::Joining(join) => Some(join.give_up_at),
            Self::Leaving(_, at) => Some(*at),
            _ => None,
        }
    }

    /// Whether the local data was wiped for a join and that map has not arrived yet.
    pub fn awaits_map(&self, map: MapId) -> bool {
        match self {
            Self::Stable | Self::Leaving(..) => false,
            Self::Wiping(_) => true,
            Self::Joining(join) => match join.step {
                JoinStep::Connect | JoinStep::Requested(_) => false,
                JoinStep::Reconnect | JoinStep::CommitSent(_) => true,
                JoinStep::Fetch(_) => !join.fetched.contains(&map),
            },
        }
    }
}

impl Machine {
    /// Whether this node is joining, leaving, or admitting another node.
    pub(super) fn is_changing_membership(&mut self) -> bool {
        let at = self.now.at;
        self.join_grants.retain(|_, until| *until > at);
        !matches!(self.phase, MembershipPhase::Stable) || !self.join_grants.is_empty()
    }

    /// Closes all links, and asks the driver to wipe the local data.
    pub(super) fn wipe(&mut self, why: WipeReason, then: AfterWipe, fx: &mut dyn Effects) {
        self.flush(fx);
        for id in self.peers.keys().copied().collect::<Vec<_>>() {
            self.mark_down(id, DownReason::Left, fx);
            if let Some(peer) = self.peers.get_mut(&id) {
                peer.copy.clear(id, fx);
            }
        }
        self.peers.clear();
        self.update_partition(fx);
        self.links.clear();
        self.dials.clear();
        self.join_grants.clear();
        self.name_conflicts.clear();
        self.discovered.clear();
        for (command, _, _) in std::mem::take(&mut self.force_leaves) {
            fx.report_command_outcome(command, Outcome::Done);
        }
        self.phase = MembershipPhase::Wiping(then);
        fx.wipe(&why);
    }

    /// Reports that the driver has moved the local data aside. This node gets a new identity.
    pub fn finish_wipe(&mut self, now: Now, fx: &mut dyn Effects) {
        self.now = now;
        let MembershipPhase::Wiping(then) = std::mem::replace(&mut self.phase, MembershipPhase::Stable) else {
            return;
        };
        let new = LocalState::new(self.local.name.clone(), self.local.incarnation, &mut self.rng, now);
        let was = std::mem::replace(&mut self.local, new);
        self.local = LocalState {
            leave_notices: was.leave_notices,
            discovery: was.discovery,
            replaced_member: was.replaced_member,
            disowned: was.disowned,
            ..self.local.clone()
        };
        self.local.exempt_from_replacement(was.id);
        self.has_data = false;
        self.set_cluster_running_time(0);
        self.cluster_created_at = Some(now.at);
        let stamp = self.clock.next_stamp(self.local.id, None, now);
        let (id, name) = (self.local.id, self.local.name.clone());
        self.local.members.merge(Member { id, name, state: State::Member, since: now.unix, stamp });
        let seed = StdRng::from_seed(self.rng.random());
        self.swim = Swim::new(id, self.local.incarnation, seed);
        self.swim_out.clear();
        self.owner = OwnedTables::new(self.local.incarnation, &self.tables);
        self.persist_due = true;
        self.topology_changed = true;
        self.make_secret_if_due();
        fx.report_event(Event::Identity);
        match then {
            AfterWipe::Join(join) => {
                self.phase = MembershipPhase::Joining(join.after_wipe(now));
            }
            AfterWipe::Alone(command) => {
                if let Some(command) = command {
                    fx.report_command_outcome(command, Outcome::Done);
                }
            }
        }
        self.finish_input(fx);
    }

    pub(super) fn expire_membership_changes(&mut self, fx: &mut dyn Effects) {
        let at = self.now.at;
        if let MembershipPhase::Leaving(command, until) = self.phase
            && until <= at
        {
            self.leave_after_others(command, fx);
        }
        if let MembershipPhase::Joining(join) = &self.phase
            && join.give_up_at <= at
        {
            // An admitted node is a member, whether or not the rest of the data has arrived.
            let is_member = matches!(join.step, JoinStep::Fetch(_));
            self.end_join(if is_member { Outcome::Done } else { Outcome::Failed(Cause::NodeDown) }, fx);
        }
        for (command, _, _) in self.force_leaves.extract_if(.., |(_, _, until)| *until <= at) {
            fx.report_command_outcome(command, Outcome::Done);
        }
    }
}
