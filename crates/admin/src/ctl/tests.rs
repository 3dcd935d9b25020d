//! Tests of all commands against [`FakeNode`]: the complete output as text and as JSON, and the exit status.

use std::io::Read;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::{ControlledNode, commands, ping, run};
use crate::api::SOCKET_NAME;
use crate::api::clients::Client;
use crate::api::fake::{FakeNode, Server, ServerThread, TempDir, check_reference_page, client};
use platform::format::local_time;

fn node_in(data_dir: &Path) -> ControlledNode {
    ControlledNode { data_dir: data_dir.to_owned(), name: "emqx@s1.emqx.io".into() }
}

/// A node to which the tests send commands.
struct Harness {
    server: Server,
    node: ControlledNode,
}

impl Harness {
    fn new(node: FakeNode) -> Harness {
        let server = Server::start(node);
        Harness { node: node_in(&server.data_dir.0), server }
    }

    /// Returns exit status, stdout and stderr.
    fn run(&self, line: &str) -> (u8, String, String) {
        run_line(line, &self.node)
    }

    /// Returns the exit status and the document of `--json`.
    fn run_json(&self, line: &str) -> (u8, Value) {
        let (status, out, err) = self.run(&format!("{line} --json"));
        assert_eq!(err, "", "{line}");
        assert!(out.ends_with('\n'), "{line}");
        (status, serde_json::from_str(&out).unwrap_or_else(|error| panic!("{line}: {error}: {out}")))
    }
}

/// Runs a command. `''` is the empty argument.
fn run_line(line: &str, node: &ControlledNode) -> (u8, String, String) {
    let words: Vec<String> = line.split(' ').filter(|w| !w.is_empty()).map(|w| w.replace("''", "")).collect();
    let (mut out, mut err) = (Vec::new(), Vec::new());
    let status = run(&words, node, &mut out, &mut err);
    (status, String::from_utf8(out).expect("text"), String::from_utf8(err).expect("text"))
}

const CLIENT_LINE: &str = "Client(c1, username=joe, peername=127.0.0.1:64826, clean_start=true, keepalive=60, \
    session_expiry_interval=7200, subscriptions=1, inflight=2, awaiting_rel=3, delivered_msgs=4, enqueued_msgs=5, \
    dropped_msgs=6, connected=true, created_at=1582249657001, connected_at=1582249657002)\n";

const DISCONNECTED_LINE: &str = "Client(gone\\nline, username=undefined, peername=127.0.0.1:64826, clean_start=true, keepalive=60, \
    session_expiry_interval=7200, subscriptions=1, inflight=2, awaiting_rel=3, delivered_msgs=4, enqueued_msgs=5, \
    dropped_msgs=6, connected=false, created_at=1582249657001, connected_at=1582249657002, disconnected_at=1582249658000)\n";

const NO_RESTRICTION: &str = "Error: \"qos\" is no list of qos0, qos1, qos2, and retained or unretained\n";
const ACL_LINES: &str = "Acl(username = <<\"joe\">> topic = <<\"t/#\">> action = pubsub access = deny)\n\
    Acl($all topic = <<\"t/#\">> action = pubsub access = deny)\n";

const STATUS_LINE: &str = "Cluster status: [{running_nodes,['emqx@s1.emqx.io','emqx@s2.emqx.io']}]\n";

fn clients() -> Vec<Client> {
    let disconnected = Client {
        username: None,
        connected: false,
        disconnected_at_ms: Some(1_582_249_658_000),
        ..client("gone\nline")
    };
    vec![client("c1"), disconnected]
}

#[test]
fn commands_have_the_texts_and_exit_statuses_of_4_4() {
    let harness = Harness::new(FakeNode::with_clients(clients()));
    let load =
        "cpu/load1               : 0.25\ncpu/load5               : 0.10\ncpu/load15              : 0.01\n";
    let memory = "memory/total            : 19000000\nmemory/used             : 18000000\n";
    let process = "process/limit           : 63000\nprocess/count           : 5\n";
    let io = "io/max_fds              : 1048576\nio/active_fds           : 12\n";
    let ports = "ports/count             : 3\nports/limit             : 1048576\n";
    let all = [load, memory, process, io, ports].concat();
    let levels = "debug, info, notice, warning, error, critical, alert, emergency";
    let exported = format!(
        "The emqx data has been successfully exported to {}.\n",
        harness.node.data_dir.join("backup/a.json").display()
    );
    let followed = format!(
        "{}.001 a/b\\n from c1, QoS 1, 2 bytes\n      0.250 ms emqx@s1.emqx.io: c1 has published it\n      \
         1.500 ms emqx@s1.emqx.io: no client subscribes to its topic\n",
        local_time(1_582_249_657_001)
    );
    let next_start = "It counts from the next start of the node.\n";
    let telemetry = harness.run("telemetry get data").1;
    assert!(telemetry.contains("\"emqx_version\": \"4.4.19\""), "{telemetry}");
    let cases: Vec<(&str, u8, String)> = vec![
        ("status", 0, "Node 'emqx@s1.emqx.io' 4.4.19 is started\n".into()),
        (
            "broker",
            0,
            "sysdescr  : FlockMQ\nversion   : 4.4.19\nuptime    : 4 minutes, 52 seconds\ndatetime  : 2020-02-21 09:39:58\n"
                .into(),
        ),
        (
            "broker stats",
            0,
            "a.long.name.of.thirty.letters : 12\nconnections.count             : 1\n".into(),
        ),
        ("broker metrics", 0, "messages.forward              : 7\n".into()),
        ("cluster status", 0, STATUS_LINE.into()),
        ("cluster join emqx@s2.emqx.io", 0, format!("Join the cluster successfully.\n{STATUS_LINE}")),
        (
            "cluster join emqx@s4.emqx.io",
            0,
            format!(
                "Join the cluster successfully.\n{STATUS_LINE}The former cluster could not be told that this node has left it: no \
                 answer from 'emqx@s5.emqx.io'.\nThis node goes on trying while it runs. Until then they list it as stopped; \
                 `emqx_ctl cluster force-leave` on one of them ends that.\n"
            ),
        ),
        ("cluster join emqx@s1.emqx.io", 0, "Ignore.\n".into()),
        ("cluster join emqx", 0, "Ignore.\n".into()),
        ("cluster join emqx@s9.emqx.io", 1, "Failed to join the cluster: {node_down,'emqx@s9.emqx.io'}\n".into()),
        ("cluster join cookie", 1, "Failed to join the cluster: {bad_cookie,'cookie@s1.emqx.io'}\n".into()),
        (
            "cluster join emqx@s2.emqx.io --dry-run",
            0,
            "Nothing has been changed. Joining 'emqx@s2.emqx.io' would\n  leave the cluster with 'emqx@s3.emqx.io'\n  \
             disconnect 12 clients of this node\n  remove 4 sessions, 3 retained and 2 delayed messages from this node\n  \
             keep a copy of what is removed under /srv/emqx/data/backup\n"
                .into(),
        ),
        ("cluster join --dry-run emqx@s1.emqx.io", 0, "Ignore.\n".into()),
        ("cluster join x@y --dry-run", 1, "Failed to join the cluster: {node_down,x@y}\n".into()),
        (
            "cluster leave",
            0,
            "Leave the cluster successfully.\nCluster status: [{running_nodes,['emqx@s1.emqx.io']}]\n".into(),
        ),
        (
            "cluster force-leave emqx@s2.emqx.io",
            0,
            format!("Remove the node from cluster successfully.\n{STATUS_LINE}"),
        ),
        ("cluster force-leave emqx@s1.emqx.io", 0, "Ignore.\n".into()),
        (
            "cluster force-leave emqx@s9.emqx.io",
            1,
            "Failed to remove the node from cluster: node_not_in_cluster\n".into(),
        ),
        ("cluster heal", 0, format!("Heal the cluster successfully.\n{STATUS_LINE}")),
        (
            "cluster discovery",
            0,
            "Automatic cluster discovery (static) is on.\nAsked 3 seconds ago: cluster.static.seeds\n  \
             'emqx@s1.emqx.io': this node\n  'emqx@s2.emqx.io': not joined: no answer (node_down)\n  a remark\n"
                .into(),
        ),
        ("cluster discovery off", 0, "Automatic cluster discovery (static) is off.\n".into()),
        ("cluster discovery on", 0, "Automatic cluster discovery (static) is on.\n".into()),
        (
            "cluster doctor",
            0,
            "emqx@s2.emqx.io\n  ok     port            : 10.0.0.2:4370 accepts connections\nNothing is wrong.\n".into(),
        ),
        (
            "cluster doctor emqx@s3.emqx.io",
            1,
            "emqx@s3.emqx.io\n  ok     port            : 10.0.0.2:4370 accepts connections\n  \
             WRONG  cookie          : the cookies differ\n         what to do      : set node.cookie to the same on both\n  \
             -      way back        : not checked, because of the above\n1 of 3 checks found something wrong.\n"
                .into(),
        ),
        ("clients list", 0, format!("{CLIENT_LINE}{DISCONNECTED_LINE}")),
        ("clients show c1", 0, CLIENT_LINE.into()),
        ("clients show c9", 1, "Not Found.\n".into()),
        ("clients show ''", 1, "Not Found.\n".into()),
        ("clients kick c1", 0, "ok\n".into()),
        ("clients kick c9", 1, "Not Found.\n".into()),
        ("routes list", 0, "t/# -> emqx@s1.emqx.io\nt/# -> emqx@s2.emqx.io\nu -> emqx@s1.emqx.io\n".into()),
        ("routes show t/#", 0, "t/# -> emqx@s1.emqx.io\nt/# -> emqx@s2.emqx.io\n".into()),
        ("routes show none", 0, String::new()),
        ("routes show ''", 0, String::new()),
        ("topics list", 0, "t/# -> emqx@s1.emqx.io\nt/# -> emqx@s2.emqx.io\nu -> emqx@s1.emqx.io\n".into()),
        ("topics show u", 0, "u -> emqx@s1.emqx.io\n".into()),
        ("subscriptions list", 0, "c1 -> t/1\nc1 -> t/2\nc2 -> t\n".into()),
        ("subscriptions show c2", 0, "c2 -> t\n".into()),
        ("subscriptions show c9", 1, "Not Found.\n".into()),
        ("subscriptions add c1 t/3 1", 0, "ok\n".into()),
        ("subscriptions add c9 t/3 1", 1, "Error: Channel not found!".into()),
        ("subscriptions add c1 t/3 3", 1, "QoS should be 0, 1, 2\n".into()),
        ("subscriptions add c1 t/3 one", 1, "QoS should be 0, 1, 2\n".into()),
        ("subscriptions add c1 '' 1", 1, "Error: that is not a topic filter\n".into()),
        ("subscriptions add c1 t/#/x 1", 1, "Error: that is not a topic filter\n".into()),
        ("subscriptions del c1 t/3", 0, "ok\n".into()),
        ("subscriptions del c9 t/3", 1, "Error: Channel not found!".into()),
        (
            "listeners",
            0,
            "mqtt:tcp:external\n  listen_on       : 0.0.0.0:1883\n  acceptors       : 8\n  max_conns       : 1024000\n  \
             current_conn    : 2\n  shutdown_count  : [{kicked,1},{'tcp closed',2}]\nmqtt:tcp:internal\n  \
             listen_on       : 127.0.0.1:11883\n  acceptors       : 8\n  max_conns       : 1024000\n  \
             current_conn    : 2\n  shutdown_count  : []\n"
                .into(),
        ),
        (
            "banned list",
            0,
            "Banned(clientid=c, by=user, reason=spam, at=2020-02-21 01:47:37, until=infinity)\n".into(),
        ),
        ("banned add clientid c", 0, "ok\n".into()),
        ("banned add peerhost 10.0.0.1 60", 0, "ok\n".into()),
        ("banned add clientid c soon", 1, "Error: SECONDS should be a number from 1\n".into()),
        (
            "banned add host c",
            1,
            "Error: host is none of clientid, username, peerhost\n".into(),
        ),
        ("banned del clientid c", 0, "ok\n".into()),
        ("banned del clientid d", 1, "Not Found.\n".into()),
        ("users list", 0, "joe\n".into()),
        ("users add jim x", 0, "ok\n".into()),
        ("users add joe x", 1, "Error: existed\n".into()),
        ("users update joe x", 0, "ok\n".into()),
        ("users update jim x", 1, "Error: noexisted\n".into()),
        ("users scram joe x", 0, "ok\n".into()),
        ("users del joe", 0, "ok\n".into()),
        ("users del jim", 1, "Not Found.\n".into()),
        (
            "users import /no/such/file",
            1,
            "Error: /no/such/file cannot be imported: No such file or directory (os error 2)\n".into(),
        ),
        ("user list", 0, "joe\n".into()),
        ("user add jim x", 0, "ok\n".into()),
        ("user update joe x", 0, "ok\n".into()),
        ("user delete joe", 0, "ok\n".into()),
        ("user del joe", 0, "ok\n".into()),
        ("clientid list", 0, "joe\n".into()),
        ("clientid add c x", 0, "ok\n".into()),
        ("clientid update joe x", 0, "ok\n".into()),
        ("clientid delete joe", 0, "ok\n".into()),
        ("clientid del joe", 0, "ok\n".into()),
        ("acl list", 0, ACL_LINES.into()),
        ("acl list clientid", 0, ACL_LINES.into()),
        ("mgmt list", 0, String::new()),
        ("mgmt lookup ci", 1, "Not Found.\n".into()),
        ("mgmt insert -ci Builds", 1, "Error: required: ^[A-Za-z0-9]+[A-Za-z0-9-_]*$\n".into()),
        ("mgmt secret ci new", 1, "Not Found.\n".into()),
        ("mgmt role ci viewer", 1, "Not Found.\n".into()),
        ("mgmt update ci true", 1, "Not Found.\n".into()),
        ("mgmt delete ci", 0, "ok\n".into()),
        ("admins add night short", 1, "Error: The password length: 8-64\n".into()),
        ("admins add night short remark", 1, "Error: The password length: 8-64\n".into()),
        ("admins passwd night another-one-2", 1, "Error: Username Not Found\n".into()),
        ("admins del night", 1, "Error: Username Not Found\n".into()),
        ("acl list username", 0, ACL_LINES.into()),
        ("acl list _all", 0, ACL_LINES.into()),
        ("acl show clientid c", 0, ACL_LINES.into()),
        ("acl show username joe", 0, ACL_LINES.into()),
        ("acl add clientid c t/# pub allow", 0, "ok\n".into()),
        ("acl add username joe t/# pubsub deny", 0, "ok\n".into()),
        ("acl add _all t/# sub deny", 0, "ok\n".into()),
        ("acl add clientid c t/# pub allow qos0,qos1", 0, "ok\n".into()),
        ("acl add username joe t/# pub deny retained", 0, "ok\n".into()),
        ("acl add _all t/# sub deny qos2", 0, "ok\n".into()),
        ("acl explain c1 publish t/1 qos", 1, NO_RESTRICTION.into()),
        ("acl explain c1 subscribe t/1 qos", 1, NO_RESTRICTION.into()),
        ("acl add _all t/# sub perhaps", 1, "Error: Input is illegal\n".into()),
        ("acl add _all t/#/x sub deny", 1, "Error: t/#/x is no topic filter\n".into()),
        ("acl del clientid c t/#", 0, "ok\n".into()),
        ("acl del username joe t/#", 0, "ok\n".into()),
        ("acl del _all t/#", 0, "ok\n".into()),
        ("acl del _all none", 1, "Not Found.\n".into()),
        (
            "acl explain c1 publish t/1",
            0,
            "deny: acl.conf line 12: {deny,all}\n  right       ignore  No right applies.\n  \
             acl.conf    deny    acl.conf line 12: {deny,all}\n"
                .into(),
        ),
        (
            "acl explain c1 subscribe t/+",
            0,
            "deny: acl.conf line 12: {deny,all}\n  right       ignore  No right applies.\n  \
             acl.conf    deny    acl.conf line 12: {deny,all}\n"
                .into(),
        ),
        ("acl cache-clean all", 0, "ACL cache drain start OK\n".into()),
        ("acl cache-clean node self", 0, "ACL cache drain start OK\n".into()),
        ("acl cache-clean c1", 0, "ACL cache drain start OK\n".into()),
        ("acl cache-clean c9", 1, "Not Found.\n".into()),
        ("pem_cache clean all", 0, "PEM cache clean OK\n".into()),
        ("pem_cache clean node self", 0, "PEM cache clean OK\n".into()),
        ("pem_cache clean node a@b", 1, "PEM cache clean FAILED\na@b: cannot use cert.pem\n".into()),
        (
            "modules list",
            0,
            "Module(emqx_mod_acl_internal, description=EMQ X Internal ACL Module, active=true)\n".into(),
        ),
        ("modules reload emqx_mod_acl_internal", 0, "Module emqx_mod_acl_internal reloaded successfully.\n".into()),
        ("modules reload none", 1, "Reload module none error: there is no none in the modules.\n".into()),
        ("modules load emqx_mod_slow_subs", 0, "Module emqx_mod_slow_subs loaded successfully.\n".into()),
        (
            "modules load emqx_mod_acl_internal",
            1,
            "Load module emqx_mod_acl_internal error: already_started.\n".into(),
        ),
        (
            "modules unload emqx_mod_delayed",
            0,
            format!("Module emqx_mod_delayed unloaded successfully.\n{next_start}"),
        ),
        ("topic-metrics list", 0, "a/b: in 3 (0.13/s), out 0 (0.0/s), dropped 0 (0.0/s)\n".into()),
        ("topic-metrics add a/b", 0, "ok\n".into()),
        ("topic-metrics delete a/b", 0, "ok\n".into()),
        ("plugins list", 0, "Plugin(emqx_retainer, description=EMQ X Retainer, active=true)\n".into()),
        ("plugins load emqx_lwm2m", 1, "Load plugin emqx_lwm2m error: not_found.\n".into()),
        (
            "plugins unload emqx_retainer",
            0,
            format!("Plugin emqx_retainer unloaded successfully.\n{next_start}"),
        ),
        ("plugins reload emqx_retainer", 0, format!("Plugin emqx_retainer reloaded successfully.\n{next_start}")),
        ("telemetry enable", 1, "FlockMQ never sends usage data\n".into()),
        ("telemetry disable", 0, "Disable telemetry successfully\n".into()),
        ("telemetry get status", 0, "Telemetry is disabled\n".into()),
        ("telemetry get data", 0, telemetry),
        ("listeners stop mqtt:tcp 1883", 0, "Stop mqtt:tcp listener on 0.0.0.0:1883 successfully.\n".into()),
        ("listeners stop mqtt:tcp 1884", 1, "there is no mqtt:tcp listener on 1884\n".into()),
        (
            "listeners stop mqtt:tcp:external",
            0,
            "Stop mqtt:tcp:external listener on 0.0.0.0:1883 successfully.\n".into(),
        ),
        (
            "listeners start mqtt:tcp:external",
            0,
            "Start mqtt:tcp:external listener on 0.0.0.0:1883 successfully.\n".into(),
        ),
        (
            "listeners restart mqtt:tcp:external",
            0,
            "Restarted mqtt:tcp:external listener successfully.\n".into(),
        ),
        ("listeners restart mqtt:tcp:none", 1, "No such listener mqtt:tcp:none\n".into()),
        (
            "durable status",
            0,
            "emqx@s1.emqx.io: 3 sessions on disk (4.00K), 1 client has waited 20 ms for the disk\n\
             emqx@s2.emqx.io: sessions are in memory only (mqtt.session_durability)\n\
             emqx@s3.emqx.io: does not answer\n"
                .into(),
        ),
        ("durable adopt", 0, "All persistent sessions are replicated. The nodes may restart.\n".into()),
        ("durable found", 0, "Ignore. This node does not wait for its seeds.\n".into()),
        ("retainer info", 0, "retained/total: 3\n".into()),
        ("retainer topics", 0, "a\nb/c\nevil\\x{1B}[2J\\nline\n".into()),
        ("retainer clean", 0, "Cleaned 3 retained messages\n".into()),
        ("retainer clean b/#", 0, "Cleaned 1 retained messages\n".into()),
        ("data export", 0, exported.clone()),
        ("data export --retained", 0, exported),
        ("data import a.json", 0, "The emqx data has been imported successfully.\n".into()),
        (
            "data import rules.json --env {\"a\":1}",
            0,
            "The emqx data has been imported successfully.\nNot imported: rules: rule:1, rule:2\n".into(),
        ),
        (
            "data import none.json",
            1,
            "The emqx data import failed: not_found while reading none.json.\n".into(),
        ),
        (
            "data import a.json --env [1]",
            1,
            "The emqx data import failed: --env is not a JSON object: invalid type: sequence, expected a map at line 1 column 0\n"
                .into(),
        ),
        ("vm", 0, all.clone()),
        ("vm all", 0, all),
        ("vm load", 0, load.into()),
        ("vm memory", 0, memory.into()),
        ("vm process", 0, process.into()),
        ("vm io", 0, io.into()),
        ("vm ports", 0, ports.into()),
        ("log set-level debug", 0, "debug\n".into()),
        (
            "log set-level loud",
            1,
            format!("[error] set overall log level failed: loud is no level of the log; there are {levels}\n"),
        ),
        ("log primary-level", 0, "warning\n".into()),
        ("log primary-level error", 0, "error\n".into()),
        ("log primary-level x", 1, format!("[error] x is no level of the log; there are {levels}\n")),
        (
            "log handlers list",
            0,
            "LogHandler(id=file, level=warning, destination=log/emqx.log, status=started)\n\
             LogHandler(id=default, level=warning, destination=console, status=started)\n"
                .into(),
        ),
        ("log handlers start file", 0, "log handler file started\n".into()),
        ("log handlers stop file", 0, "log handler file stopped\n".into()),
        (
            "log handlers stop none",
            1,
            "[error] failed to stop log handler none: there is no log handler of that id\n".into(),
        ),
        ("log handlers set-level file debug", 0, "debug\n".into()),
        ("log handlers set-level none debug", 1, "[error] there is no log handler of that id\n".into()),
        (
            "alarms list",
            0,
            format!("disk_sync_failed since {}\n  The disk has failed.\n", local_time(1_582_249_657_000)),
        ),
        (
            "alarms history",
            0,
            format!(
                "partition from {} to {}\n  Partition occurs at node e@h\n",
                local_time(1_582_249_657_000),
                local_time(1_582_249_718_000)
            ),
        ),
        ("alarms history clear", 0, "the past alarms are deleted\n".into()),
        ("alarms deactivate disk_sync_failed", 0, "alarm disk_sync_failed is cleared\n".into()),
        ("alarms deactivate x", 1, "[error] there is no alarm x\n".into()),
        ("trace list", 0, "Trace(clientid=c1, level=debug, destination=\"log/c1.log\")\n".into()),
        ("trace start client c2 log/c2.log", 0, "trace clientid c2 successfully\n".into()),
        ("trace start client c2 log/c2.log debug", 0, "trace clientid c2 successfully\n".into()),
        ("trace start client c1 log/c1.log", 1, "[error] trace clientid c1: it is traced already\n".into()),
        ("trace start topic a/# a.log", 0, "trace topic a/# successfully\n".into()),
        ("trace start topic a/# a.log debug", 0, "trace topic a/# successfully\n".into()),
        ("trace start ip_address ::1 a.log", 0, "trace ip_address ::1 successfully\n".into()),
        ("trace start ip_address ::1 a.log info", 0, "trace ip_address ::1 successfully\n".into()),
        ("trace stop topic a/#", 0, "stop tracing topic a/# successfully\n".into()),
        ("trace stop ip_address ::1", 0, "stop tracing ip_address ::1 successfully\n".into()),
        (
            "traces list",
            0,
            "Trace(bell: clientid=c1, stopped, LogSize:#{'emqx@s1.emqx.io' => 0})\n\
             Trace(door: clientid=c1, running, LogSize:#{'emqx@s1.emqx.io' => 80})\n"
                .into(),
        ),
        ("traces start new client c2", 0, "Cluster_trace clientid c2 new successfully\n".into()),
        ("traces start new client c2 60", 0, "Cluster_trace clientid c2 new successfully\n".into()),
        ("traces start new client c2 soon", 1, "[error] soon is no number of seconds\n".into()),
        (
            "traces start door client c2",
            1,
            "[error] Cluster_trace door clientid=c2 {already_existed,<<\"door\">>}\n".into(),
        ),
        ("traces start new topic a/#", 0, "Cluster_trace topic a/# new successfully\n".into()),
        ("traces start new topic a/# 60", 0, "Cluster_trace topic a/# new successfully\n".into()),
        ("traces start new ip_address ::1", 0, "Cluster_trace ip_address ::1 new successfully\n".into()),
        ("traces start new ip_address ::1 60", 0, "Cluster_trace ip_address ::1 new successfully\n".into()),
        ("traces stop door", 0, "Stop cluster_trace door successfully\n".into()),
        ("traces delete door", 0, "Del cluster_trace door successfully\n".into()),
        ("traces delete none", 1, "[error] Del cluster_trace none: not_found\n".into()),
        ("message follow a/#", 0, followed.clone()),
        ("message follow a/# 5", 0, followed.clone()),
        ("message follow a/# soon", 1, "Error: soon is no number of seconds\n".into()),
        ("message follow-client c1", 0, followed.clone()),
        ("message follow-client c1 5", 0, followed),
        ("trace stop client c2", 1, "[error] stop tracing clientid c2: there is no trace of clientid c2\n".into()),
    ];
    for (line, status, text) in &cases {
        assert_eq!(harness.run(line), (*status, text.clone(), String::new()), "emqx_ctl {line}");
        // With --json the exit status is the same, and only failures have `error` and `message`.
        let (json_status, document) = harness.run_json(line);
        assert_eq!(json_status, *status, "emqx_ctl {line} --json: {document}");
        let failed = document["error"].is_string() && document["message"].is_string();
        assert_eq!(failed, *status == 1, "emqx_ctl {line} --json: {document}");
    }
    for command in commands() {
        let covered = cases.iter().any(|(line, ..)| {
            let words: Vec<&str> = line.split(' ').collect();
            command.matches(&words).is_some()
        });
        assert!(covered, "no case for {}", command.words);
    }
}

#[test]
fn json_documents_have_the_fields_of_the_rest_api() {
    let mut node = FakeNode::with_clients(clients());
    node.stopped = vec!["emqx@s3.emqx.io".into()];
    let harness = Harness::new(node);
    let (s1, s2) = ("emqx@s1.emqx.io", "emqx@s2.emqx.io");
    let digests = json!({s1: {"routes": "00ff"}});
    let cases = [
        ("status", json!({"node": s1, "node_status": "Running", "version": "4.4.19"})),
        ("broker stats", json!({"a.long.name.of.thirty.letters": 12, "connections.count": 1})),
        (
            "cluster status",
            json!({"running_nodes": [s1, s2], "stopped_nodes": ["emqx@s3.emqx.io"], "digests": digests, "healthy": true, "problems": []}),
        ),
        (
            "cluster join emqx@s2.emqx.io",
            json!({"result": "ok", "running_nodes": [s1, s2], "stopped_nodes": ["emqx@s3.emqx.io"], "digests": digests}),
        ),
        ("cluster join emqx", json!({"result": "ignored"})),
        (
            "cluster join emqx@s9.emqx.io",
            json!({
                "error": "node_down",
                "message": "emqx@s9.emqx.io cannot be reached, or does not run",
                "node": "emqx@s9.emqx.io"
            }),
        ),
        (
            "cluster leave",
            json!({"error": "node_not_in_cluster", "message": "this node is not in a cluster with others"}),
        ),
        (
            "cluster join emqx@s2.emqx.io --dry-run",
            json!({
                "node": s2, "leaves": ["emqx@s3.emqx.io"], "clients": 12, "sessions": 4, "retained": 3,
                "delayed": 2, "backup": "/srv/emqx/data/backup"
            }),
        ),
        ("clients kick c1", json!({"result": "ok"})),
        ("clients kick c9", json!({"error": "not_found", "message": "Not Found."})),
        ("routes show u", json!([{"topic": "u", "node": s1}])),
        ("routes show none", json!([])),
        ("subscriptions show c2", json!([{"node": s1, "topic": "$share/g/t", "clientid": "c2", "qos": 1}])),
        ("subscriptions add c9 t 0", json!({"error": "not_found", "message": "Channel not found!"})),
        ("retainer info", json!({"retained": 3})),
        ("retainer clean", json!({"cleaned": 3})),
        ("vm io", json!({"max_fds": 1_048_576, "active_fds": 12})),
        ("cluster discovery off", json!({"strategy": "static", "enabled": false})),
    ];
    for (line, document) in cases {
        assert_eq!(harness.run_json(line).1, document, "emqx_ctl {line} --json");
    }
    let (_, list) = harness.run_json("clients list");
    assert_eq!(list.as_array().map(Vec::len), Some(2));
    assert_eq!((&list[0]["clientid"], &list[0]["subscriptions_cnt"]), (&json!("c1"), &json!(1)));
    assert_eq!(list[1]["clientid"], "gone\nline");
    let (_, found) = harness.run_json("cluster doctor emqx@s3.emqx.io");
    assert_eq!(
        (&found["checks"][1]["result"], &found["error"]),
        (&json!("wrong"), &json!("something_is_wrong"))
    );
    let status = harness.run("cluster status").1;
    let two = "Cluster status: [{running_nodes,['emqx@s1.emqx.io','emqx@s2.emqx.io']},\n {stopped_nodes,['emqx@s3.emqx.io']}]\n";
    assert_eq!(status, two);
}

#[test]
fn a_long_import_shows_its_progress() {
    let harness = Harness::new(FakeNode::default());
    // `emqx_ctl` holds this lock while it runs a command.
    let _held = std::io::stderr().lock();
    let (status, out, _) = harness.run("data import long.json");
    assert_eq!((status, out.as_str()), (0, "The emqx data has been imported successfully.\n"));
}

#[test]
fn the_usage_has_the_format_of_4_4() {
    let data_dir = TempDir::new();
    let node = node_in(&data_dir.0);
    let (status, text, err) = run_line("cluster", &node);
    assert_eq!((status, err.as_str()), (0, ""));
    let lines: Vec<&str> = text.lines().collect();
    assert_eq!(lines[0], format!("{:<70}# Join the cluster", "cluster join <Node>"));
    assert_eq!(lines[1], format!("{:<70}# Leave the cluster", "cluster leave"));
    assert_eq!(lines[2], format!("{:<70}# Force the node leave from cluster", "cluster force-leave <Node>"));
    assert_eq!(lines[3], format!("{:<70}# Cluster status", "cluster status"));
    for line in [
        "cluster help",
        "cluster foo",
        "cluster join",
        "cluster join a b",
        "cluster join --force",
        "cluster status x",
    ] {
        assert_eq!(run_line(line, &node), (0, text.clone(), String::new()), "{line}");
    }
    assert_eq!(run_line("status now", &node).1, format!("{:<70}# Show broker status\n", "status"));

    let (status, all, _) = run_line("", &node);
    assert_eq!(status, 0);
    assert_eq!(run_line("help", &node), (0, all.clone(), String::new()));
    let cluster = " Did you mean `cluster`?";
    for (word, hint) in [("nosuch", ""), ("clsuter", cluster), ("CLUSTER", cluster)] {
        let text = format!("Unknown command `{word}`.{hint}\n`emqx_ctl help` lists all commands.\n");
        assert_eq!(run_line(word, &node), (1, text, String::new()));
    }
    let rule = "-".repeat(110);
    let status = format!("{:<70}# Show broker status", "status");
    assert!(all.starts_with(&format!("Usage: emqx_ctl\n{rule}\n{status}\n{rule}\nbroker ")), "{all}");
    assert_eq!(all.matches(&rule).count(), 29, "one rule before each first word");
    assert!(all.contains(&format!("{rule}\n{text}{rule}\n")));

    let (status, out, _) = run_line("nosuch --json", &node);
    let document: Value = serde_json::from_str(&out).expect("a document");
    assert_eq!((status, &document["error"]), (1, &json!("unknown_command")));
    let (status, out, _) = run_line("retainer --json", &node);
    let document: Value = serde_json::from_str(&out).expect("a document");
    assert_eq!((status, &document["usage"][0]["command"]), (0, &json!("retainer info")));
}

#[test]
fn a_stopped_node_is_reported_on_stderr() {
    let data_dir = TempDir::new();
    let node = node_in(&data_dir.0);
    let err = "Node 'emqx@s1.emqx.io' not responding to pings.\nERROR: node_is_not_running!\n";
    assert_eq!(run_line("cluster status", &node), (1, String::new(), err.into()));
    assert!(!ping(&node));
    // The socket of a killed node.
    drop(std::os::unix::net::UnixListener::bind(data_dir.0.join(SOCKET_NAME)).expect("a socket"));
    assert_eq!(run_line("clients list", &node), (1, String::new(), err.into()));
    let (status, out, err) = run_line("clients show c1 --json", &node);
    let document: Value = serde_json::from_str(&out).expect("a document");
    let expected =
        json!({"error": "node_is_not_running", "message": "Node 'emqx@s1.emqx.io' not responding to pings."});
    assert_eq!((status, document, err.as_str()), (1, expected, ""));
    // A failed list is a complete document, too.
    let (_, out, _) = run_line("clients list --json", &node);
    assert!(serde_json::from_str::<Value>(&out).is_ok_and(|document| document["error"].is_string()), "{out}");
}

#[test]
fn broken_connections_and_invalid_answers_are_reported_on_stderr() {
    for (answer, words) in [
        ("", "the node ended the conversation"),
        ("HTTP/1.1 200 OK\r\ncontent-length: 9\r\n\r\nnot json!", "the answer is not understood"),
        ("HTTP/1.1 200 OK\r\ncontent-length: 90\r\n\r\n{", "the node ended the conversation"),
    ] {
        let data_dir = TempDir::new();
        let listener =
            std::os::unix::net::UnixListener::bind(data_dir.0.join(SOCKET_NAME)).expect("a socket");
        let node = std::thread::spawn(move || {
            let (mut stream, _) = listener.accept().expect("a caller");
            let mut request = [0; 4096];
            let _ = stream.read(&mut request);
            let _ = std::io::Write::write_all(&mut stream, answer.as_bytes());
        });
        let (status, out, err) = run_line("cluster leave", &node_in(&data_dir.0));
        assert_eq!((status, out.as_str()), (1, ""));
        assert!(err.starts_with("RPC to 'emqx@s1.emqx.io' failed: ") && err.contains(words), "{err}");
        node.join().expect("it ends");
    }
}

#[test]
fn long_lists_are_requested_page_by_page() {
    let many: Vec<Client> = (0..12_001).map(|n| client(&format!("c{n:05}"))).collect();
    let harness = Harness::new(FakeNode::with_clients(many));
    let (status, out, _) = harness.run("clients list");
    assert_eq!((status, out.lines().count()), (0, 12_001));
    let first_words = |n: usize| out.lines().nth(n).map(|line| line[..13].to_owned());
    assert_eq!(first_words(5_000).as_deref(), Some("Client(c05000"));
    assert_eq!(first_words(12_000).as_deref(), Some("Client(c12000"));
    let requests = [1, 2, 3].map(|page| format!("clients ThisNode All {page} 5000"));
    assert_eq!(harness.server.node.requests(), requests);
    assert_eq!(harness.run_json("clients list").1.as_array().map(Vec::len), Some(12_001));
}

#[test]
fn a_list_continues_after_the_node_has_closed_the_idle_connection() {
    let data_dir = TempDir::new();
    let listener = std::os::unix::net::UnixListener::bind(data_dir.0.join(SOCKET_NAME)).expect("a socket");
    let node = std::thread::spawn(move || {
        for (topic, more) in [("a", true), ("b", false)] {
            let (mut stream, _) = listener.accept().expect("a caller");
            let mut request = [0; 4096];
            let _ = stream.read(&mut request);
            let body = json!({"code": 0, "data": [topic], "meta": {"hasnext": more}}).to_string();
            let head = format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n", body.len());
            let _ = std::io::Write::write_all(&mut stream, format!("{head}{body}").as_bytes());
        }
    });
    assert_eq!(run_line("retainer topics", &node_in(&data_dir.0)), (0, "a\nb\n".into(), String::new()));
    node.join().expect("it ends");
}

#[test]
fn client_ids_and_topics_may_have_any_characters() {
    let id = "ä/../%2f?#&;+ \u{1F600}";
    let harness = Harness::new(FakeNode::with_clients(vec![client(id)]));
    let (mut out, mut err) = (Vec::new(), Vec::new());
    let words = ["clients", "kick", id].map(str::to_owned);
    assert_eq!(run(&words, &harness.node, &mut out, &mut err), 0);
    let words = ["retainer", "clean", "+/ä/#"].map(str::to_owned);
    assert_eq!(run(&words, &harness.node, &mut out, &mut err), 0);
    let requests = [format!("kick Cluster {id}"), "delete retained Some(\"+/ä/#\")".to_owned()];
    assert_eq!(harness.server.node.requests(), requests);
}

#[test]
fn clients_with_ids_like_flags_can_be_kicked_and_banned() {
    let harness = Harness::new(FakeNode::with_clients(vec![client("--c"), client("--json")]));
    assert_eq!(harness.run("clients kick --c").1, "ok\n");
    assert_eq!(harness.run("banned add clientid --c").1, "ok\n");
    // The last word is the flag, and the word before it is the client id.
    assert_eq!(harness.run_json("clients kick --json").1, json!({"result": "ok"}));
    assert!(
        harness.run("cluster join --force").1.starts_with("cluster join <Node> "),
        "a flag is not a node"
    );
}

#[test]
fn the_data_directory_may_have_a_path_of_any_length() {
    let data_dir = TempDir::new();
    let deep = data_dir.0.join("d".repeat(200)).join("e".repeat(200));
    std::fs::create_dir_all(&deep).expect("a deep data_dir");
    let _thread = ServerThread::start(&deep, Arc::new(FakeNode::default()));
    let node = node_in(&deep);
    assert!(ping(&node));
    assert_eq!(run_line("cluster status", &node).1, STATUS_LINE);
}

#[test]
fn a_closed_output_does_not_panic() {
    struct Closed;
    impl std::io::Write for Closed {
        fn write(&mut self, _: &[u8]) -> std::io::Result<usize> {
            Err(std::io::ErrorKind::BrokenPipe.into())
        }
        fn flush(&mut self) -> std::io::Result<()> {
            Ok(())
        }
    }
    let harness = Harness::new(FakeNode::with_clients(clients()));
    let words = ["clients", "list"].map(str::to_owned);
    assert_eq!(run(&words, &harness.node, &mut Closed, &mut Closed), 1);
}

#[test]
fn a_command_takes_less_than_50_ms() {
    let harness = Harness::new(FakeNode::default());
    let quickest = (0..10).map(|_| {
        let began = Instant::now();
        harness.run("cluster status");
        began.elapsed()
    });
    assert!(quickest.min() < Some(Duration::from_millis(50)));
}

#[test]
fn the_reference_page_lists_all_commands() {
    let data_dir = TempDir::new();
    let usage = run_line("help", &node_in(&data_dir.0)).1;
    let rows = usage.lines().filter_map(|line| line.split_once('#'));
    let mut page = String::from(
        "# The commands of `emqx_ctl`\n\n\
         Generated from the tables in `crates/admin/src/ctl/`. `make docs` updates this page.\n\n\
         With `--json` as the last word the output is one JSON document with the fields of the REST API. A failure is an object \
         with `error` and `message`.\n\
         The exit status is 0 for success and `Ignore.`, and 1 for failures, `Not Found.` and a `doctor` that found a fault.\n\n\
         | command | description |\n|---|---|\n",
    );
    for (words, description) in rows {
        page.push_str(&format!("| `{}` | {} |\n", words.trim(), description.trim()));
    }
    check_reference_page("emqx_ctl.md", &page);
}

#[test]
fn accounts_of_operators_are_administered() {
    let harness = Harness::new(FakeNode::default());
    let (status, out, _) = harness.run("mgmt insert ci Builds");
    assert!(status == 0 && out.starts_with("AppSecret: ") && out.len() == 44, "{out}");
    let line = "app_id: ci, secret: ******, name: Builds, desc: Application user, status: true, expired: undefined, role: administrator\n";
    assert_eq!(harness.run("mgmt list").1, line);
    for command in ["mgmt role ci viewer", "mgmt update ci false", "mgmt secret ci another"] {
        assert_eq!(harness.run(command), (0, "update successfully.\n".into(), String::new()), "{command}");
    }
    let changed = line.replace("status: true", "status: false").replace("administrator", "viewer");
    assert_eq!(harness.run("mgmt lookup ci").1, changed);
    for command in
        ["admins add night watch-the-lake", "admins passwd night another-one-2", "admins del night"]
    {
        assert_eq!(harness.run(command), (0, "ok\n".into(), String::new()), "{command}");
    }
}
