//! The admission of clients while a node changes its cluster, and the steps of that change in the control machine.

use cluster::{DiscoveryMode, Machine, WipeReason};
use mqtt::Now;

use super::driver::Effect;
use super::{Control, Driver};
use crate::wire_ids::{ACCESS, TABLES};

pub(super) struct Admission {
    /// True while this node has the name of an absent member: see [`cluster::ReplacedMember`].
    pub waits_for_join: bool,
    joined_rules: RuleEngineJoinState,
    is_closed: bool,
    /// True if an automatic discovery strategy is configured.
    discovers: bool,
}

/// Whether the rule engine's rules have arrived after a join. Until they run, acknowledged messages would miss their sinks.
#[derive(Clone, Copy, PartialEq, Eq)]
enum RuleEngineJoinState {
    Missing,
    Arrived(Now),
    Running,
}

impl Admission {
    pub fn new(discovers: bool) -> Admission {
        Admission { waits_for_join: false, joined_rules: RuleEngineJoinState::Running, is_closed: false, discovers }
    }
}

impl<D: Driver> Control<D> {
    /// True while clients are refused: while this node waits for a join, and after a wipe until the users and bans of the new
    /// cluster have arrived and its rules are running.
    pub fn is_closed(&self) -> bool {
        self.admission.is_closed
    }

    pub(super) fn update_admission(&mut self) {
        let (node, own, driver) = (&self.node, &mut self.admission, &mut self.fx.driver);
        let has_waited = std::mem::replace(&mut own.waits_for_join, node.replaced_member().is_some());
        let is_alone = node.members().nth(1).is_none();
        if node.awaits_map(ACCESS) {
            own.joined_rules = RuleEngineJoinState::Missing;
        } else if is_alone {
            own.joined_rules = RuleEngineJoinState::Running;
        } else if own.joined_rules == RuleEngineJoinState::Missing {
            own.joined_rules = RuleEngineJoinState::Arrived(Now(driver.now().at));
            driver.execute(Effect::RecordsArrived);
        }
        let is_closed = own.waits_for_join || own.joined_rules != RuleEngineJoinState::Running;
        if std::mem::replace(&mut own.is_closed, is_closed) != is_closed {
            driver.execute(if is_closed { Effect::RefuseClients } else { Effect::AdmitClients { is_alone } });
        }
        if own.waits_for_join && !has_waited {
            driver.execute(Effect::DisconnectClients);
            driver.execute(Effect::Discover);
        }
    }

    /// Returns when the rules of a joined cluster arrived, if clients still wait for these rules to run.
    pub fn rules_arrived_at(&self) -> Option<Now> {
        if let RuleEngineJoinState::Arrived(at) = self.admission.joined_rules { Some(at) } else { None }
    }

    /// Records that the rules are running. `arrived_at` distinguishes the rules of this join from those of an earlier join.
    pub fn record_rules_running(&mut self, arrived_at: Now) {
        if self.rules_arrived_at() == Some(arrived_at) {
            self.admission.joined_rules = RuleEngineJoinState::Running;
            self.update_admission();
        }
    }

    pub(super) fn log_wipe(&self, why: &WipeReason) {
        log_wipe_reason(why, rejoin_hint(self.node.discovery_mode(), self.admission.discovers));
    }

    /// Forgets the peers and the exclusive filters, as the node deletes its data.
    pub fn forget_cluster(&mut self) {
        self.clear_exclusive_filters();
        for node in self.fx.peers.ids() {
            self.fx.forget_node(node);
        }
    }

    /// Resumes the cluster state machine as an empty node after a wipe.
    pub fn resume_after_wipe(&mut self) {
        self.input(Machine::finish_wipe);
        if !self.node.awaits_map(ACCESS) {
            // Start discovery now, because the next regular round may be half a minute away.
            self.fx.driver.execute(Effect::Discover);
        }
        // Announce all entries of this node's tables, even those whose removal is still queued, so that the table digest is
        // correct after that removal.
        for table in TABLES {
            for (key, value) in self.own_entries(table) {
                self.node.record_table_change(table, &key, None, Some(&value));
            }
        }
    }
}

/// Describes for the log file how a node that is out of its cluster can return.
fn rejoin_hint(discovery: DiscoveryMode, discovers: bool) -> &'static str {
    match discovery {
        _ if !discovers => "It stays out until `flockmq cluster join`",
        DiscoveryMode::On => {
            "Automatic discovery joins it again as a new member; `flockmq cluster discovery off` prevents that"
        }
        DiscoveryMode::OffUntilStart => {
            "It stays out until its next start, or `flockmq cluster discovery on`; `flockmq cluster discovery off` keeps it out \
             for good"
        }
        DiscoveryMode::Off => "It stays out until `flockmq cluster discovery on`, or a join",
    }
}

fn log_wipe_reason(why: &WipeReason, next: &str) {
    match why {
        WipeReason::Join(name) => {
            tracing::warn!(node = %name, "this node joins a cluster; its data is moved aside, to data/backup");
        }
        WipeReason::Leave => {
            tracing::warn!("this node leaves its cluster; its data is moved aside, to data/backup. {next}");
        }
        WipeReason::ForcedOut { by } => tracing::warn!(
            %by,
            "this node was removed from its cluster; its data is moved aside, to data/backup. {next}"
        ),
    }
}
