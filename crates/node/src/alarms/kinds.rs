//! Every kind of alarm as one row. Code raises an alarm by its row, so an undeclared alarm does not compile.
//! `kinds/texts.txt` has the texts of each row, from which `make docs` generates the reference page and the texts of the dashboard.

use std::borrow::Cow;
use std::fmt;

use broker::DropReason;

use crate::status::Impact;

/// Declares the alarms. A row has the name up to its first `/`. A problem also has the other fields of [`ProblemKind`].
macro_rules! alarms {
    ($($kind:ident = $name:literal $(, $impact:ident, $summary:literal)?;)*) => {
        /// A condition that needs an operator.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum AlarmKind {
            $($kind,)*
        }

        impl AlarmKind {
            #[cfg(test)]
            const ALL: &[AlarmKind] = &[$(Self::$kind,)*];

            /// The name of its alarms, up to the first `/`.
            pub const fn name(self) -> &'static str {
                match self { $(Self::$kind => $name,)* }
            }
        }

        /// All kinds of problems, most urgent first.
        pub static ROWS: &[ProblemKind] = &[$($(ProblemKind { alarm: $name, impact: Impact::$impact, summary: $summary },)?)*];
    };
}

alarms! {
    // Problems, most urgent first.
    NodeNotJoined = "node_not_joined", Unavailable, "the node has not joined its cluster";
    SessionsNoQuorum = "sessions_no_quorum", Unavailable, "persistent sessions have no quorum, or the disk is stuck";
    SessionsNoCopy = "sessions_no_copy", Unavailable, "the node has no current copy of the persistent sessions";
    SessionsNotFounded = "sessions_not_founded", Unavailable, "the replication of persistent sessions has not begun";
    HighMemoryUsage = "high_memory_usage", RefusesClients, "memory is short";
    NodeEvacuated = "node_evacuated", RefusesClients, "the node is evacuated";
    ListenerClosed = "listener_closed", RefusesClients, "a listener could not open";
    ListenerStopped = "listener_stopped", RefusesClients, "a listener is stopped";
    ListenerFull = "listener_full", RefusesClients, "a listener has reached max_connections, or the limit of open files";
    SessionsMemoryFull = "sessions_memory_full", RefusesMessages, "the memory for persistent sessions is full";
    SessionsDiskFull = "sessions_disk_full", RefusesMessages, "the disk is nearly full";
    DiskWriteFailed = "disk_write_failed", RefusesMessages, "the disk cannot be written";
    DiskStuck = "disk_stuck", RefusesMessages, "the disk does not answer";
    // The node must stay ready for the sessions of the other groups.
    SessionsGroupNoQuorum = "sessions_group_no_quorum", Loss, "some session groups have no quorum";
    SessionsDataNeeded = "sessions_data_needed", Loss, "stopped nodes have sessions that the others need";
    MessagesRefused = "messages_refused", Loss, "messages are refused";
    MessagesDropped = "messages_dropped", Loss, "messages are dropped";
    SessionsDiverged = "sessions_diverged", Loss, "acknowledged messages may be lost";
    SessionsRecovered = "sessions_recovered", Loss, "acknowledged messages may be lost";
    // The node must stay ready while a login back end is down, because only a client's login retries that back end.
    LoginBackEndDown = "login_back_end_down", Loss, "a login back end does not answer";
    HookServerDown = "hook_server_down", Loss, "a hook server does not answer";
    BufferDropping = "buffer_dropping", Loss, "records for other systems are dropped";
    BufferHigh = "buffer_high", AtRisk, "a buffer for another system is nearly full";
    BufferDiskFailed = "buffer_disk_failed", AtRisk, "a buffer for another system cannot use its disk";
    SessionsQueueHigh = "sessions_queue_high", AtRisk, "the queue of a persistent session is nearly full";
    SessionsNotMoved = "sessions_not_moved", AtRisk, "sessions could not leave an evacuated node";
    SessionsDamaged = "sessions_damaged", AtRisk, "queued messages were damaged on the disk";
    SessionsAlone = "sessions_alone", AtRisk, "one of two nodes goes on alone";
    SessionsCopyMissing = "sessions_copy_missing", AtRisk, "a copy of the persistent sessions is missing";
    SessionsNotReplicated = "sessions_not_replicated", AtRisk, "persistent sessions are not replicated";
    ClusterStateDamaged = "cluster_state_damaged", AtRisk, "the node has lost its list of members";
    SettingsNotApplied = "settings_not_applied", AtRisk, "the node cannot apply settings of the cluster";
    NodeTooOld = "node_too_old", AtRisk, "another node runs a release that is too old";
    DiscoveryNeedsJoin = "discovery_needs_join", AtRisk, "a discovered node does not join the cluster";
    NodeDown = "node_down", AtRisk, "a member is down";
    Partition = "partition", AtRisk, "a member cannot be reached";
    DataLaneDown = "data_lane_down", AtRisk, "messages cannot reach a member";
    DataLaneLag = "data_lane_lag", AtRisk, "messages reach a member late";
    DiskSyncFailed = "disk_sync_failed", AtRisk, "the disk has failed to store records";

    // Warnings, which the health signals do not show.
    ConsumerStalled = "consumer_stalled";
    QueueDeadLetters = "queue_dead_letters";
    StreamCut = "stream_cut";
    StreamGap = "stream_gap";
    SessionsQueueGap = "sessions_queue_gap";
    SessionsDiskSlow = "sessions_disk_slow";
    StoreDamaged = "store_damaged";
    Lwm2mIdentityMismatch = "lwm2m_identity_mismatch";
    Lwm2mStoreFull = "lwm2m_store_full";
    RebalanceFailed = "rebalance_failed";
    AclDeniesMessages = "acl_denies_messages";
    AclDeniesSession = "acl_denies_session";
    TenantLabelsFull = "tenant_labels_full";
    TenantRefused = "tenant_refused";
    TenantLimit = "tenant_limit";
    CertificateExpires = "certificate_expires";
    CrlMissing = "crl_missing";
    TlsFileInvalid = "tls_file_invalid";
    RestorePaused = "restore_paused";
    BackupLags = "backup_lags";
    BackupFailed = "backup_failed";
    LowDiskSpace = "low_disk_space";
    ReceiverFailing = "receiver_failing";
    BufferLate = "buffer_late";
    DeadLetters = "dead_letters";
    DeadLettersFull = "dead_letters_full";
    WebHookInvalid = "web_hook_invalid";
    BridgeDown = "bridge_down";
    Resource = "resource";
    RuleDefinitions = "rule_definitions";
    LoginBackEndFailover = "login_back_end_failover";
    AccessSettingsIgnored = "access_settings_ignored";
    OpenAccess = "open_access";
    ShippedAclUnanswered = "shipped_acl_unanswered";
    HighSystemMemoryUsage = "high_system_memory_usage";
    HighCpuUsage = "high_cpu_usage";
    NodeStopped = "node_stopped";
    ClockSkew = "clock_skew";
    ConnCongestion = "conn_congestion";
}

impl AlarmKind {
    /// Returns the name of the alarm about one subject, such as a node or a listener: `KIND/SUBJECT`.
    pub fn of(self, subject: impl fmt::Display) -> AlarmName {
        AlarmName(format!("{self}/{subject}").into())
    }
}

impl fmt::Display for AlarmKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// The full name of a declared alarm. It cannot be made from a string.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct AlarmName(Cow<'static, str>);

impl AlarmName {
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl From<AlarmKind> for AlarmName {
    fn from(kind: AlarmKind) -> AlarmName {
        AlarmName(kind.name().into())
    }
}

/// The table of drop reasons is in a lower crate, so a test checks that the alarm of each reason is declared.
impl From<DropReason> for AlarmName {
    fn from(reason: DropReason) -> AlarmName {
        AlarmName(reason.alarm().into())
    }
}

impl From<&AlarmName> for AlarmName {
    fn from(name: &AlarmName) -> AlarmName {
        name.clone()
    }
}

/// Describes an alarm that affects clients or data (a problem): its impact and its summary.
#[derive(Debug, PartialEq, Eq)]
pub struct ProblemKind {
    /// The name of the alarm, up to its first `/`.
    pub alarm: &'static str,
    pub impact: Impact,
    /// The text for `/ready`. That endpoint needs no authentication, so the text names neither clients nor nodes.
    pub summary: &'static str,
}

#[cfg(test)]
mod tests;
