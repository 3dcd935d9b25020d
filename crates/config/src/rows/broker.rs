//! Modules, the broker as a whole, and the monitoring of the system.

use crate::table::{Row, rows};

pub(super) const ROWS: &[Row] = rows! {
    /// File that lists the modules and whether they are on.
    "modules.loaded_file": Text ships "data/loaded_modules";
    /// QoS of the `$SYS` messages about clients that connect and disconnect.
    "module.presence.qos": Integer = "1" ships "1";
    /// Maximum number of delayed messages (`$delayed/SECONDS/TOPIC`) on a node; 0 is no limit. `emqx_mod_delayed` must be on
    /// in `modules.loaded_file`.
    "module.delayed.max_delayed_messages": Integer = "0";
    "module.subscription.$id.topic": Text => Later("subscriptions made by the server are not there yet");
    "module.subscription.$id.qos": Integer = "1" => Later("subscriptions made by the server are not there yet");
    "module.subscription.$id.nl": Integer = "0" => Later("subscriptions made by the server are not there yet");
    "module.subscription.$id.rap": Integer = "0" => Later("subscriptions made by the server are not there yet");
    "module.subscription.$id.rh": Integer = "0" => Later("subscriptions made by the server are not there yet");
    "module.rewrite.rule.$id": Text => Later("topics are not rewritten yet");
    "module.rewrite.pub.rule.$id": Text => Later("topics are not rewritten yet");
    "module.rewrite.sub.rule.$id": Text => Later("topics are not rewritten yet");
    /// Time of a message above which its subscription is listed as slow. `emqx_mod_slow_subs` must be on.
    "module.slow_subs.threshold": Duration = "500ms";
    /// Time after which a subscription that is no longer slow leaves the list.
    "module.slow_subs.expire_interval": Duration = "300s";
    /// Maximum number of slow subscriptions that a node lists, up to 1,000.
    "module.slow_subs.top_k_num": Integer = "10";
    /// Time that is measured, from the arrival of a message at the broker. internal: until it is sent to the client. whole, response:
    /// with QoS 1 and 2 until the client acknowledges it.
    "module.slow_subs.stats_type": OneOf["whole", "internal", "response"] = "whole";
    "module.slow_subs.notice_interval": Duration = "0s" => Later("slow subscriptions are listed, not published");
    "module.slow_subs.notice_qos": Integer = "0" => Later("slow subscriptions are listed, not published");
    "module.slow_subs.notice_batch_size": Integer = "500" => Later("slow subscriptions are listed, not published");
    /// Directory of the configuration files of the plugins.
    "plugins.etc_dir": Text ships "etc/plugins/";
    /// File that lists the plugins and whether they are on. Without `emqx_retainer` in it no message is retained.
    "plugins.loaded_file": Text ships "data/loaded_plugins";
    "plugins.expand_plugins_dir": Text => NoEffect("what plugins of EMQ X do is part of the program");
    /// Interval at which the topics under `$SYS` are published.
    "broker.sys_interval": Duration = "1m" ships "1m";
    /// Interval at which uptime and time of day are published under `$SYS`.
    "broker.sys_heartbeat": Duration = "30s" ships "30s";
    /// Looks up each client id on all nodes, so that a client finds its session from every node. off: looks it up on this
    /// node only.
    "broker.enable_session_registry": Flag = "on";
    /// Nodes whose disks count for `mqtt.session_durability = quorum`, if the cluster has so many. More than half of them have to
    /// run: 3 survive the loss of one, 5 that of two. Other nodes keep a copy without a vote.
    "mqtt.session_replicas": OneOf["1", "2", "3", "4", "5", "6", "7"] = "3";
    /// Time after which one of two nodes goes on with the replicated sessions alone. Messages may then come twice. With `off` it waits
    /// for the other node.
    "mqtt.session_alone_after": DurationOr["off"] = "off" ships "10s";
    /// Bytes a second that a node sends from its disk to nodes that catch up, beside new messages; 0 is no limit.
    "mqtt.session_move_rate": ByteSize = "100MB";
    "broker.session_locking_strategy": OneOf["local", "leader", "quorum", "all"] = "quorum" ships "quorum" => NoEffect("a client id has one home; nothing is locked");
    /// Choice of the member of a shared group that gets a message.
    "broker.shared_subscription_strategy": OneOf["random", "round_robin", "sticky", "hash", "hash_clientid", "hash_topic", "local"] = "round_robin" ships "random";
    /// `broker.shared_subscription_strategy` for one group.
    "broker.$name.shared_subscription_strategy": OneOf["random", "round_robin", "sticky", "hash", "hash_clientid", "hash_topic", "local"];
    /// Sends a QoS 1 or 2 message for a shared group to a member that is connected and has room in its queue, if there is
    /// one.
    "broker.shared_dispatch_ack_enabled": OneOf["true", "false"] = "false" ships "false";
    "broker.route_batch_clean": Flag = "on" ships "off" => NoEffect("the routes of a dead node always go together");
    "broker.perf.route_lock_type": OneOf["key", "tab", "global"] = "key" => NoEffect("the route index needs no lock and is always compact");
    "broker.perf.trie_compaction": OneOf["true", "false"] = "true" => NoEffect("the route index needs no lock and is always compact");
    /// Publishes a client as disconnected under `$SYS` when another connection discards its session.
    "broker.client_disconnect_discarded": Flag = "off";
    /// Publishes a client as disconnected under `$SYS` when another connection takes over its session.
    "broker.client_disconnect_takeovered": Flag = "off";
    "sysmon.long_gc": IntegerOrDuration = "0" ships "0" => NoEffect("there is no Erlang virtual machine here");
    "sysmon.long_schedule": IntegerOrDuration = "240" ships "240ms" => NoEffect("there is no Erlang virtual machine here");
    "sysmon.large_heap": ByteSize = "8MB" ships "8MB" => NoEffect("there is no Erlang virtual machine here");
    "sysmon.busy_port": OneOf["true", "false"] = "false" ships "false" => NoEffect("there is no Erlang virtual machine here");
    "sysmon.busy_dist_port": OneOf["true", "false"] = "true" ships "true" => NoEffect("there is no Erlang virtual machine here");
    "os_mon.memsup_improved_system_memory_data": OneOf["true", "false"] = "true" => NoEffect("memory that the system can free always counts as available");
    /// Interval at which the use of the processors is checked.
    "os_mon.cpu_check_interval": Seconds = "60s" ships "60s";
    /// Use of the processors at which the alarm `high_cpu_usage` begins.
    "os_mon.cpu_high_watermark": Percent = "80%" ships "80%";
    /// Use of the processors at which the alarm `high_cpu_usage` ends.
    "os_mon.cpu_low_watermark": Percent = "60%" ships "60%";
    /// Interval at which the memory of the host, or of the container if it has a limit, is checked.
    "os_mon.mem_check_interval": Seconds = "60s" ships "60s";
    /// Use of this memory above which the alarm `high_system_memory_usage` is active.
    "os_mon.sysmem_high_watermark": Percent = "70%" ships "70%";
    "os_mon.procmem_high_watermark": Percent = "5%" ships "5%" => NoEffect("node.max_memory limits the memory, with the alarm high_memory_usage");
    "vm_mon.check_interval": Seconds = "30s" ships "30s" => NoEffect("there is no Erlang virtual machine here");
    "vm_mon.process_high_watermark": Percent = "80%" ships "80%" => NoEffect("there is no Erlang virtual machine here");
    "vm_mon.process_low_watermark": Percent = "60%" ships "60%" => NoEffect("there is no Erlang virtual machine here");
    /// Reports of the beginning and the end of an alarm: `log`, `publish` (under `$SYS/brokers/NODE/alarms/`) or both.
    "alarm.actions": Text = "log,publish" ships "log,publish";
    /// Maximum number of past alarms that a node keeps.
    "alarm.size_limit": Integer = "1000" ships "1000";
    /// Time for which past alarms are kept.
    "alarm.validity_period": Seconds = "24h" ships "24h";
    "telemetry.enabled": OneOf["true", "false"] = "false" ships "true" => NoEffect("FlockMQ never sends usage data");
    "telemetry.url": Text = "https://telemetry-emqx-io.bigpar.vercel.app/api/telemetry" ships "https://telemetry.emqx.io/api/telemetry" => NoEffect("FlockMQ never sends usage data");
    "telemetry.report_interval": Seconds = "7d" ships "7d" => NoEffect("FlockMQ never sends usage data");
};
