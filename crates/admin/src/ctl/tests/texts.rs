//! The complete output and the exit status of each command.

use platform::format::local_time;

use super::rows::row_of;
use super::{ANSWERS, Harness, STATUS_LINE};
use crate::ctl::parser;
use crate::ctl::term::Program;

const CLIENT_LINE: &str = "Client(c1, username=joe, peername=127.0.0.1:64826, clean_start=true, keepalive=60, \
    session_expiry_interval=7200, subscriptions=1, inflight=2, awaiting_rel=3, delivered_msgs=4, enqueued_msgs=5, \
    dropped_msgs=6, connected=true, created_at=1582249657001, connected_at=1582249657002)\n";

const DISCONNECTED_LINE: &str = "Client(gone\\nline, username=undefined, peername=127.0.0.1:64826, clean_start=true, keepalive=60, \
    session_expiry_interval=7200, subscriptions=1, inflight=2, awaiting_rel=3, delivered_msgs=4, enqueued_msgs=5, \
    dropped_msgs=6, connected=false, created_at=1582249657001, connected_at=1582249657002, disconnected_at=1582249658000)\n";

const RULE_LINE: &str = concat!(
    r#"rule(id='r', for='[<<"t">>]', rawsql='S', "#,
    r#"actions=<<"[{\"params\":{},\"name\":\"inspect\",\"metrics\":[],\"id\":\"a\",\"fallbacks\":\"[]\"}]">>, "#,
    "on_action_failed='stop', metrics=[], enabled='true', description='d')\n"
);
const ACTION_LINE: &str = "action(name='a', app='p', for='$any', types=[w], title ='T', description='D')\n";
const RESOURCE_LINE: &str = "resource(id='s', type='w', config=#{<<\"a\">> => <<>>,<<\"b\">> => 1}, \
    status=[#{is_alive => true,node => e@h}], description='')\n";
const TYPE_LINE: &str = "resource_type(name='w', provider='p', title ='T', description='D')\n";

const NO_RESTRICTION: &str = "Error: \"qos\" is no list of qos0, qos1, qos2, and retained or unretained\n";

const ACL_LINES: &str = "Acl(username = <<\"joe\">> topic = <<\"t/#\">> action = pubsub access = deny)\n\
    Acl($all topic = <<\"t/#\">> action = pubsub access = deny)\n";

/// Command, exit status and output.
#[rustfmt::skip]
const CASES: &[(&str, u8, &str)] = &[
    ("status", 0, "Node 'emqx@s1.emqx.io' 4.4.19 is started\n"),
    ("broker", 0, "sysdescr  : FlockMQ\nversion   : 4.4.19\nuptime    : 4 minutes, 52 seconds\ndatetime  : 2020-02-21 09:39:58\n"),
    ("broker stats", 0, "a.long.name.of.thirty.letters : 12\nconnections.count             : 1\n"),
    ("broker metrics", 0, "messages.forward              : 7\n"),
    ("sessions list --bytes 1KB -s bytes", 0, "CLIENTID    MQUEUE_LEN  INFLIGHT  MQUEUE_BYTES  DISCONNECTED_AT\ngone\\nline  5           2         2048          2020-02-21 01:47:38\n"),
    ("sessions end --clientid a&b", 0, "Nothing has been changed. --yes would delete 3 sessions with 7 queued messages (2.00K)\n  a\n  b\\n\n  and 1 more\n"),
    ("sessions end --yes -m 2", 1, "Deleted 3 sessions with 7 queued messages (2.00K)\n  a\n  b\\n\n  and 1 more\nError: Sessions may be left: e@h did not answer or had no quorum.\n"),
    ("sessions end --yes --clientid=", 1, "Invalid options: --clientid: the value is empty\n"),
    ("sessions end --yes --absent soon", 1, "Invalid options: --absent: \"soon\" is no length of time, such as 90s, 1h30m or 7d\n"),
    ("queues inflight c --page 2", 1, "Invalid options: an unknown option or too many arguments; the options are --limit, --position\n"),
    ("queues save c .", 1, "Error: . was not saved: it exists\n"),
    ("conf show", 0, "k = 2  # cluster; hides 1 of f:3\n"),
    ("conf show --cluster", 0, "k = 2\n"),
    ("request cmd reboot", 0, "done\n\\x{1B}\n"),
    ("conf get k", 0, "2\n"),
    ("conf diff", 0, "The nodes agree, and nothing waits for a restart.\n"),
    ("conf set k a=b", 0, "k: 1 -> a=b (after a restart) on e@h\nA restart is needed for: k\nChanged on e@h, f@h. To take it back: emqx_ctl conf undo 7\n"),
    ("conf unset k", 0, "Nothing to change.\n"),
    ("conf remove mqtt:tcp:a", 0, "Nothing to change.\n"),
    ("conf reload --dry-run --all", 0, "Dry run: valid on e@h. Nothing has changed.\n"),
    ("conf history", 0, ""),
    ("conf undo 7", 1, "Error: e@h: no\nNothing has changed.\n"),
    ("rebalance start --evacuation --wait-takeover 5", 0, "Rebalance(evacuation) started\n"),
    ("rebalance start", 1, "Rebalance start error: nothing_to_balance\n"),
    ("rebalance wait", 1, "Rebalance disabled\n"),
    ("rebalance node-status", 0, "Rebalance disabled\n"),
    ("rebalance node-status self", 0, "Rebalance disabled\n"),
    ("rebalance status", 0, ""),
    ("rebalance stop", 0, "Rebalance stopped\n"),
    ("eviction status", 0, "Eviction status: enabled\n"),
    ("bridges list", 0, "name: b     status: Running\n"),
    ("bridges start b", 0, "Start bridge successfully.\n"),
    ("bridges stop b", 0, "Stop bridge successfully.\n"),
    ("bridges forwards b", 0, "topic:   up/#\n"),
    ("bridges subscriptions b", 0, "topic: down, qos: 1\n"),
    ("bridges add-forward b t", 0, "Add-forward topic successfully.\n"),
    ("bridges del-forward b t", 0, "Del-forward topic successfully.\n"),
    ("bridges add-subscription b t 1", 0, "Add-subscription topic successfully.\n"),
    ("bridges del-subscription b t", 0, "Del-subscription topic successfully.\n"),
    ("bridges show b", 0, "node                e@h\nname                b\naddress             h:1883\nstatus              connected\nforwards            up/#\n\
        queue.success       5\nqueue.failed        1\nqueue.queued        2\nqueue.queued_bytes  300\nqueue.oldest_ms     4000\nqueue.retried       0\n\
        queue.dropped       0\nqueue.dead_letters  1\nqueue.last_error    denied\nqueue.delay.sum_ms  0\n\nsubscriptions\nTOPIC  QOS\ndown   1\n"),
    ("bridges dead-letters b resend", 0, "ok\n"),
    ("bridges dead-letters b skip", 0, "Dead letters made: 1\n"),
    ("bridges dead-letters b delete", 0, "ok\n"),
    ("buffers list", 0, "NAME  NODE  QUEUED  OLDEST_MS  SUCCESS  DEAD_LETTERS  LAST_ERROR\nr/a   e@h   2       4000       5        1             denied\n"),
    ("buffers dead-letters r/a", 0, "No entries.\n"),
    ("buffers dead-letters r/a resend", 0, "Dead letters resent: 2\n"),
    ("buffers dead-letters r/a skip", 0, "Dead letters made: 1\n"),
    ("buffers dead-letters r/a delete", 0, "Dead letters deleted: 2\n"),
    ("buffers delete web_hook", 0, "Records deleted: 3\n"),
    ("cluster status", 0, STATUS_LINE),
    ("cluster join emqx@s1.emqx.io", 0, "Ignore.\n"),
    ("cluster join emqx", 0, "Ignore.\n"),
    ("cluster join emqx@s9.emqx.io", 1, "Failed to join the cluster: {node_down,'emqx@s9.emqx.io'}\n"),
    ("cluster join cookie", 1, "Failed to join the cluster: {bad_cookie,'cookie@s1.emqx.io'}\n"),
    (
        "cluster join emqx@s2.emqx.io --dry-run",
        0,
        "Nothing has been changed. Joining 'emqx@s2.emqx.io' would\n  leave the cluster with 'emqx@s3.emqx.io'\n  \
         disconnect 12 clients of this node\n  remove 4 sessions, 3 retained and 2 delayed messages from this node\n  \
         keep a copy of what is removed under /srv/emqx/data/backup\n",
    ),
    ("cluster join --dry-run emqx@s1.emqx.io", 0, "Ignore.\n"),
    ("cluster join x@y --dry-run", 1, "Failed to join the cluster: {node_down,x@y}\n"),
    ("cluster leave", 0, "Leave the cluster successfully.\nCluster status: [{running_nodes,['emqx@s1.emqx.io']}]\n"),
    ("cluster force-leave emqx@s1.emqx.io", 0, "Ignore.\n"),
    ("cluster force-leave emqx@s9.emqx.io", 1, "Failed to remove the node from cluster: node_not_in_cluster\n"),
    (
        "cluster discovery",
        0,
        "Automatic cluster discovery (static) is on.\nAsked 3 seconds ago: cluster.static.seeds\n  \
         'emqx@s1.emqx.io': this node\n  'emqx@s2.emqx.io': not joined: no answer (node_down)\n  a remark\n",
    ),
    ("cluster discovery off", 0, "Automatic cluster discovery (static) is off.\n"),
    ("cluster discovery on", 0, "Automatic cluster discovery (static) is on.\n"),
    ("cluster doctor", 0, "emqx@s2.emqx.io\n  ok     port            : 10.0.0.2:4370 accepts connections\nNothing is wrong.\n"),
    (
        "cluster doctor emqx@s3.emqx.io",
        1,
        "emqx@s3.emqx.io\n  ok     port            : 10.0.0.2:4370 accepts connections\n  \
         WRONG  cookie          : the cookies differ\n         what to do      : set node.cookie to the same on both\n  \
         -      way back        : not checked, because of the above\nError: 1 of 3 checks found something wrong.\n",
    ),
    ("clients show c1", 0, CLIENT_LINE),
    ("clients show c9", 1, "Not Found.\n"),
    ("clients show ''", 1, "Not Found.\n"),
    ("clients history c9", 0, "No node has an event of this client id. A restart forgets them, but log/emqx.log has the abnormal ends.\n"),
    ("queues remove c1 0A", 0, "ok\n"),
    ("queues list", 0, "No entries.\n"),
    ("queues list --tenant acme", 0, "NAME   WAITING\nprint  2\n"),
    ("queues create print j/# --allow-clean", 0, "Created. Workers subscribe to $share/print/j/#\n"),
    ("queues update print --max-jobs 5", 0, "ok\n"),
    ("queues delete print", 1, "Error: 2 jobs of the queue print are deleted. --yes allows that\n"),
    ("queues dead-letters print resend --id 1-0", 0, "Dead letters resent: 1\n"),
    ("queues dead-letters print delete", 0, "Dead letters deleted: 2\n"),
    ("queues dead-letters print", 0, "No entries.\n"),
    ("streams list", 0, "NAME\na\\nb\n"),
    ("streams create m d/#", 0, "Created. Readers subscribe to $share/$stream:m@earliest/d/#\n"),
    ("streams show m", 0, "name      m\nmessages  0\n"),
    ("streams update m --max-age 1d", 0, "ok\n"),
    ("streams delete m", 0, "ok\n"),
    ("streams read m --limit all", 1, "Invalid options: --limit: it must be a whole number\n"),
    ("schemas list", 0, "NAME  TYPE  TOPIC\ns     cbor  t\n"),
    ("schemas create s", 1, "Invalid options: give either --protobuf FILE or --cbor\n"),
    ("schemas show s", 0, "name  s\ntype  protobuf\n\n// s.proto\nmessage M {}\n"),
    ("schemas update s --topic t", 0, "ok\n"),
    ("schemas delete s", 0, "ok\n"),
    ("clients kick c1", 0, "ok\n"),
    ("clients kick c9", 1, "Not Found.\n"),
    ("routes list", 0, "t/# -> emqx@s1.emqx.io\nt/# -> emqx@s2.emqx.io\nu -> emqx@s1.emqx.io\n"),
    ("routes show t/#", 0, "t/# -> emqx@s1.emqx.io\nt/# -> emqx@s2.emqx.io\n"),
    ("routes show none", 0, ""),
    ("routes show ''", 0, ""),
    ("topics list", 0, "t/# -> emqx@s1.emqx.io\nt/# -> emqx@s2.emqx.io\nu -> emqx@s1.emqx.io\n"),
    ("topics show u", 0, "u -> emqx@s1.emqx.io\n"),
    ("subscriptions list", 0, "c1 -> t/1\nc1 -> t/2\nc2 -> t\n"),
    ("subscriptions show c2", 0, "c2 -> t\n"),
    ("subscriptions show c9", 1, "Not Found.\n"),
    ("subscriptions add c1 t/3 1", 0, "ok\n"),
    ("subscriptions add c9 t/3 1", 1, "Error: Channel not found!"),
    ("subscriptions add c1 t/3 3", 1, "QoS should be 0, 1, 2\n"),
    ("subscriptions add c1 t/3 one", 1, "QoS should be 0, 1, 2\n"),
    ("subscriptions add c1 '' 1", 1, "Error: that is not a topic filter\n"),
    ("subscriptions add c1 t/#/x 1", 1, "Error: that is not a topic filter\n"),
    ("subscriptions del c1 t/3", 0, "ok\n"),
    ("subscriptions del c9 t/3", 1, "Error: Channel not found!"),
    (
        "listeners",
        0,
        "mqtt:tcp:external\n  listen_on       : 0.0.0.0:1883\n  acceptors       : 8\n  max_conns       : 1024000\n  \
         current_conn    : 2\n  shutdown_count  : [{kicked,1},{'tcp closed',2}]\nmqtt:tcp:internal\n  \
         listen_on       : 127.0.0.1:11883\n  acceptors       : 8\n  max_conns       : 1024000\n  \
         current_conn    : 2\n  shutdown_count  : []\n",
    ),
    ("banned add clientid c", 0, "ok\n"),
    ("banned add peerhost 10.0.0.1 60", 0, "ok\n"),
    ("banned add clientid c soon", 1, "Invalid options: Duration: \"soon\" is no length of time, such as 90s, 1h30m or 7d\n"),
    ("banned add host c", 1, "Error: host is none of clientid, username, peerhost, peerhost_net, clientid_re, username_re, certificate\n"),
    ("banned del clientid c", 0, "ok\n"),
    ("banned del clientid d", 1, "Not Found.\n"),
    ("users list", 0, "joe\n"),
    ("users add jim x", 0, "ok\n"),
    ("users add joe x", 1, "Error: existed\n"),
    ("users add joe --generate", 1, "Error: existed\n"),
    ("users update joe x", 0, "ok\n"),
    ("users update jim x", 1, "Error: noexisted\n"),
    ("users scram joe x", 0, "ok\n"),
    ("users superuser joe on", 0, "ok\n"),
    ("users superuser joe off", 0, "ok\n"),
    ("clientid superuser joe on", 0, "ok\n"),
    ("clientid superuser joe off", 0, "ok\n"),
    ("users list --group g", 0, "joe\n"),
    ("users add jim x --group g", 0, "ok\n"),
    ("users update joe x --group g", 0, "ok\n"),
    ("users del joe --group g", 0, "ok\n"),
    ("users del joe", 0, "ok\n"),
    ("users del jim", 1, "Not Found.\n"),
    ("users import --cancel", 0, "Cancelled 1 imports.\n"),
    ("users import /no/such/file", 1, "Error: /no/such/file cannot be imported: No such file or directory (os error 2)\n"),
    ("user list", 0, "joe\n"),
    ("user add jim x", 0, "ok\n"),
    ("user update joe x", 0, "ok\n"),
    ("user delete joe", 0, "ok\n"),
    ("user del joe", 0, "ok\n"),
    ("clientid list", 0, "joe\n"),
    ("clientid add c x", 0, "ok\n"),
    ("clientid update joe x", 0, "ok\n"),
    ("clientid delete joe", 0, "ok\n"),
    ("clientid del joe", 0, "ok\n"),
    ("acl list", 0, ACL_LINES),
    ("acl list clientid", 0, ACL_LINES),
    ("mgmt list", 0, ""),
    ("mgmt lookup ci", 1, "Not Found.\n"),
    ("mgmt insert -ci Builds", 1, "Error: required: ^[A-Za-z0-9]+[A-Za-z0-9-_]*$\n"),
    ("mgmt secret ci new", 1, "Not Found.\n"),
    ("mgmt role ci viewer", 1, "Not Found.\n"),
    ("mgmt update ci true", 1, "Not Found.\n"),
    ("mgmt delete ci", 0, "ok\n"),
    ("tenants list", 0, "NAME  STATE   CONNECTIONS  SESSIONS  DESCRIPTION\nacme  active  1            2         A\\nB\n"),
    ("tenants show acme", 0, "name               acme\ndescription        A\\nB\nstate              active\nusage.connections  1\nusage.sessions     2\n"),
    ("tenants add acme --max-byte-rate=1KB", 0, "ok\n"),
    ("tenants update acme --max-sessions none", 0, "ok\n"),
    ("tenants suspend acme", 0, "ok\n"),
    ("tenants resume acme", 0, "ok\n"),
    ("tenants delete tried", 1, "Error: there is no such tenant\n"),
    ("tenants delete tried --dry-run", 1, "Error: there is no such tenant\n"),
    ("tenants delete gone --yes", 1, "Error: there is no such tenant\n"),
    ("tenants usage", 0, "NAME  SESSIONS\nacme  2\n"),
    ("tenants usage --csv", 0, "name,sessions"),
    ("tenants usage acme", 0, "connections  1\nsessions     2\n"),
    ("admins add night short", 1, "Error: The password length: 8-64\n"),
    ("admins add night short remark", 1, "Error: The password length: 8-64\n"),
    ("admins passwd night another-one-2", 1, "Error: Username Not Found\n"),
    (
        "admins password",
        1,
        "Error: this host has no such password, as another one was chosen or no node has started here. \
         `flockmq admins password reset` makes a new one\n",
    ),
    ("admins password reset", 1, "Error: Username Not Found\n"),
    ("admins password reset night", 1, "Error: Username Not Found\n"),
    ("admins del night", 1, "Error: Username Not Found\n"),
    ("acl list username", 0, ACL_LINES),
    ("acl list _all", 0, ACL_LINES),
    ("acl show clientid c", 0, ACL_LINES),
    ("acl show username joe", 0, ACL_LINES),
    ("acl add clientid c t/# pub allow", 0, "ok\n"),
    ("acl add username joe t/# pubsub deny", 0, "ok\n"),
    ("acl add _all t/# sub deny", 0, "ok\n"),
    ("acl add clientid c t/# pub allow qos0,qos1", 0, "ok\n"),
    ("acl add username joe t/# pub deny retained", 0, "ok\n"),
    ("acl add _all t/# sub deny qos2", 0, "ok\n"),
    ("acl explain c1 publish t/1 qos", 1, NO_RESTRICTION),
    ("acl explain c1 subscribe t/1 qos", 1, NO_RESTRICTION),
    ("acl explain c1 receive t/1 qos", 1, NO_RESTRICTION),
    ("acl add _all t/# sub perhaps", 1, "Error: Input is illegal\n"),
    ("acl add _all t/#/x sub deny", 1, "Error: t/#/x is no topic filter\n"),
    ("acl del clientid c t/#", 0, "ok\n"),
    ("acl del username joe t/#", 0, "ok\n"),
    ("acl del _all t/#", 0, "ok\n"),
    ("acl del _all none", 1, "Not Found.\n"),
    (
        "acl explain c1 publish t/1",
        0,
        "deny: acl.conf line 12: {deny,all}\n  right       ignore  No ACL rule applies.\n  \
         acl.conf    deny    acl.conf line 12: {deny,all}\n\
         QoS 0 was assumed. For another, add qos1 or the like.\n\
         A message that is not retained was assumed. For another, add retained.\n\
         Its session has the user name joe, the address 10.0.0.1 and the zone external.\n",
    ),
    (
        "acl explain c1 subscribe t/+",
        0,
        "deny: acl.conf line 12: {deny,all}\n  right       ignore  No ACL rule applies.\n  \
         acl.conf    deny    acl.conf line 12: {deny,all}\n\
         QoS 0 was assumed. For another, add qos1 or the like.\n\
         Its session has the user name joe, the address 10.0.0.1 and the zone external.\n",
    ),
    ("acl explain c1 receive t/1 qos0", 0, "allow: Why.\nIts session has the user name joe, the address 10.0.0.1 and the zone external.\n"),
    ("acl cache-clean all", 0, "ACL cache drain start OK\n"),
    ("acl cache-clean node self", 0, "ACL cache drain start OK\n"),
    ("acl cache-clean c1", 0, "ACL cache drain start OK\n"),
    ("acl cache-clean c9", 1, "Not Found.\n"),
    ("pem_cache clean all", 0, "PEM cache clean OK\n"),
    ("pem_cache clean node self", 0, "PEM cache clean OK\n"),
    ("pem_cache clean node a@b", 1, "PEM cache clean FAILED\na@b: cannot use cert.pem\n"),
    ("modules list", 0, "Module(emqx_mod_acl_internal, description=EMQ X Internal ACL Module, active=true)\n"),
    ("modules reload emqx_mod_acl_internal", 0, "Module emqx_mod_acl_internal reloaded successfully.\n"),
    ("modules reload none", 1, "Reload module none error: there is no none in the modules.\n"),
    ("modules load emqx_mod_slow_subs", 0, "Module emqx_mod_slow_subs loaded successfully.\n"),
    ("modules load emqx_mod_acl_internal", 1, "Load module emqx_mod_acl_internal error: already_started.\n"),
    ("topic-metrics list", 0, "TOPIC  IN  OUT  DROPPED\na/b    3   0    0\n"),
    ("topic-metrics add a/b", 0, "ok\n"),
    ("topic-metrics delete a/b", 0, "ok\n"),
    ("plugins list", 0, "Plugin(emqx_retainer, description=EMQ X Retainer, active=true)\n"),
    ("plugins load emqx_lwm2m", 1, "Load plugin emqx_lwm2m error: not_found.\n"),
    ("telemetry enable", 1, "FlockMQ never sends usage data\n"),
    ("telemetry disable", 0, "Disable telemetry successfully\n"),
    ("telemetry get status", 0, "Telemetry is disabled\n"),
    ("listeners stop mqtt:tcp 1883", 0, "Stop mqtt:tcp listener on 0.0.0.0:1883 successfully.\n"),
    ("listeners stop mqtt:tcp 1884", 1, "there is no mqtt:tcp listener on 1884\n"),
    ("listeners stop mqtt:tcp:external", 0, "Stop mqtt:tcp:external listener on 0.0.0.0:1883 successfully.\n"),
    ("listeners start mqtt:tcp:external", 0, "Start mqtt:tcp:external listener on 0.0.0.0:1883 successfully.\n"),
    ("listeners restart mqtt:tcp:external", 0, "Restarted mqtt:tcp:external listener successfully.\n"),
    ("listeners restart mqtt:tcp:none", 1, "No such listener mqtt:tcp:none\n"),
    (
        "durable status",
        0,
        "emqx@s1.emqx.io: 3 sessions on disk (4.00K), 1 client has waited 20 ms for the disk\n\
         emqx@s2.emqx.io: sessions are in memory only (mqtt.session_durability)\n\
         emqx@s3.emqx.io: does not answer\n",
    ),
    ("durable adopt", 0, "All persistent sessions are replicated. The nodes may restart.\n"),
    (
        "durable divide",
        1,
        "This divides the replicated sessions into twelve groups with three replicas each. Persistent clients wait meanwhile.\n\
         There is no way back: the groups cannot be united, and earlier releases can neither join this cluster nor open its data.\n\
         Error: Nothing has been changed. To divide the sessions, repeat the command with --yes.\n",
    ),
    ("durable divide --yes", 1, "Nothing has been changed: the division needs all members: start or remove emqx@s3.emqx.io\n"),
    ("durable found", 0, "Ignore. This node does not wait for its seeds.\n"),
    ("exhook server list", 0, "Server(name=a, hooks=#{'client.connect' => #{},'message.acked' => #{topics => [<<\"t/#\">>]}}, active=true)\n"),
    ("exhook server stats", 0, "a.client.connect                   :7\n"),
    ("exhook server enable a", 1, "a is enabled, but cannot be loaded: no answer in time\n"),
    ("exhook server disable a", 0, "ok\n"),
    ("rules list", 0, RULE_LINE),
    ("rules show r", 0, RULE_LINE),
    ("rules create S [] -i r", 0, "Rule r created\n"),
    ("rules update r -g stop", 0, "Rule r updated\n"),
    ("rules delete r", 0, "ok\n"),
    ("rules dead-letters r", 0, "No entries.\n"),
    ("rules dead-letters r resend", 0, "ok\n"),
    ("rules dead-letters r skip", 0, "Dead letters made: 1\n"),
    ("rules dead-letters r delete", 0, "ok\n"),
    ("rule-actions list", 0, ACTION_LINE),
    ("rule-actions show a", 0, ACTION_LINE),
    ("resources create w", 0, "Resource s created\n"),
    ("resources test w -c {}", 0, "Test creating resource successfully (dry-run)\n"),
    ("resources list -t w", 0, RESOURCE_LINE),
    ("resources show s", 0, RESOURCE_LINE),
    ("resources delete s", 0, "ok\n"),
    ("resources update s -d x", 0, "Resource update successfully\n"),
    ("resource-types list", 0, TYPE_LINE),
    ("resource-types show w", 0, TYPE_LINE),
    ("retainer info", 0, "retained/total: 3\n"),
    ("retainer topics", 0, "a\nb/c\nevil\\x{1B}[2J\\nline\n"),
    ("retainer clean", 0, "Cleaned 3 retained messages\n"),
    ("retainer clean b/#", 0, "Cleaned 1 retained messages\n"),
    ("data import a.json", 0, "The emqx data has been imported successfully.\n"),
    ("data import rules.json --env {\"a\":1}", 0, "The emqx data has been imported successfully.\nNot imported: rules: rule:1, rule:2\n"),
    ("data import none.json", 1, "The emqx data import failed: not_found while reading none.json.\n"),
    ("data import a.json --env [1]", 1, "The emqx data import failed: --env is not a JSON object: invalid type: sequence, expected a map at line 1 column 0\n"),
    ("log set-level debug", 0, "debug\n"),
    ("log primary-level", 0, "warning\n"),
    ("log primary-level error", 0, "error\n"),
    (
        "log handlers list",
        0,
        "LogHandler(id=file, level=warning, destination=log/emqx.log, status=started)\n\
         LogHandler(id=default, level=warning, destination=console, status=started)\n",
    ),
    ("log handlers start file", 0, "log handler file started\n"),
    ("log handlers stop file", 0, "log handler file stopped\n"),
    ("log handlers stop none", 1, "[error] failed to stop log handler none: there is no log handler of that id\n"),
    ("log handlers set-level file debug", 0, "debug\n"),
    ("log handlers set-level none debug", 1, "[error] there is no log handler of that id\n"),
    ("security", 0, SECURITY),
    ("security --strict", 0, SECURITY),
    ("security --json --strict", 0, "{\"node\":\"e@h\",\"has_edited_acl\":false,\"ports\":[],\"findings\":[]}\n"),
    ("security --node open", 0, INSECURITY),
    ("alarms history clear", 0, "the past alarms are deleted\n"),
    ("alarms deactivate disk_sync_failed", 0, "alarm disk_sync_failed is cleared\n"),
    ("alarms deactivate x", 1, "[error] there is no alarm x\n"),
    ("trace list", 0, "Trace(clientid=c1, level=debug, destination=\"log/c1.log\")\n"),
    ("trace start client c2 log/c2.log", 0, "trace clientid c2 successfully\n"),
    ("trace start client c2 log/c2.log debug", 0, "trace clientid c2 successfully\n"),
    ("trace start client c1 log/c1.log", 1, "[error] trace clientid c1: it is traced already\n"),
    ("trace start topic a/# a.log", 0, "trace topic a/# successfully\n"),
    ("trace start topic a/# a.log debug", 0, "trace topic a/# successfully\n"),
    ("trace start ip_address ::1 a.log", 0, "trace ip_address ::1 successfully\n"),
    ("trace start ip_address ::1 a.log info", 0, "trace ip_address ::1 successfully\n"),
    ("trace stop topic a/#", 0, "stop tracing topic a/# successfully\n"),
    ("trace stop ip_address ::1", 0, "stop tracing ip_address ::1 successfully\n"),
    (
        "traces list",
        0,
        "Trace(bell: clientid=c1, stopped, LogSize:#{'emqx@s1.emqx.io' => 0})\n\
         Trace(pump: clientid=c1, running, LogSize:#{'emqx@s1.emqx.io' => 80})\n",
    ),
    ("traces start new client c2", 0, "Cluster_trace clientid c2 new successfully\n"),
    ("traces start new client c2 60", 0, "Cluster_trace clientid c2 new successfully\n"),
    ("traces start new client c2 soon", 1, "[error] soon is no number of seconds\n"),
    ("traces start pump client c2", 1, "[error] Cluster_trace pump clientid=c2 {already_existed,<<\"pump\">>}\n"),
    ("traces start new topic a/#", 0, "Cluster_trace topic a/# new successfully\n"),
    ("traces start new topic a/# 60", 0, "Cluster_trace topic a/# new successfully\n"),
    ("traces start new ip_address ::1", 0, "Cluster_trace ip_address ::1 new successfully\n"),
    ("traces start new ip_address ::1 60", 0, "Cluster_trace ip_address ::1 new successfully\n"),
    ("traces stop pump", 0, "Stop cluster_trace pump successfully\n"),
    ("traces delete pump", 0, "Del cluster_trace pump successfully\n"),
    ("traces delete none", 1, "[error] Del cluster_trace none: not_found\n"),
    ("message follow a/# soon", 1, "Invalid options: Seconds: \"soon\" is no length of time, such as 90s, 1h30m or 7d\n"),
    ("trace stop client c2", 1, "[error] stop tracing clientid c2: there is no trace of clientid c2\n"),
];

/// The cases whose output is put together.
fn composed_cases(harness: &Harness) -> Vec<(&'static str, u8, String)> {
    let load = "cpu/load1               : 0.25\ncpu/load5               : 0.10\ncpu/load15              : 0.01\n";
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
    let traced = format!(
        "{}.001 a/b\\n from c1, QoS 1, 2 bytes\n      0.250 ms emqx@s1.emqx.io: c1 has published it\n      \
         1.500 ms emqx@s1.emqx.io: no client subscribes to its topic\n",
        local_time(1_582_249_657_001)
    );
    let members = "running_nodes  emqx@s1.emqx.io, emqx@s2.emqx.io\n";
    let telemetry = harness.run("telemetry get data").1;
    assert!(telemetry.contains("\"emqx_version\": \"4.4.19\""), "{telemetry}");
    vec![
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
        (
            "cluster force-leave emqx@s2.emqx.io",
            0,
            format!("Remove the node from cluster successfully.\n{STATUS_LINE}"),
        ),
        (
            "cluster invite emqx@s4.emqx.io",
            0,
            format!("Invite the node successfully. It may join once, within a day.\n{members}"),
        ),
        ("cluster heal", 0, format!("Heal the cluster successfully.\n{members}")),
        ("clients list", 0, format!("{CLIENT_LINE}{DISCONNECTED_LINE}")),
        ("modules unload emqx_mod_delayed", 0, "Module emqx_mod_delayed unloaded successfully.\n".into()),
        ("plugins unload emqx_retainer", 0, "Plugin emqx_retainer unloaded successfully.\n".into()),
        ("plugins reload emqx_retainer", 0, "Plugin emqx_retainer reloaded successfully.\n".into()),
        ("telemetry get data", 0, telemetry),
        ("data export", 0, exported.clone()),
        ("data export --tenant acme", 0, exported.clone()),
        ("data export --retained", 0, exported),
        ("vm", 0, all.clone()),
        ("vm all", 0, all),
        ("vm load", 0, load.into()),
        ("vm memory", 0, memory.into()),
        ("vm process", 0, process.into()),
        ("vm io", 0, io.into()),
        ("vm ports", 0, ports.into()),
        (
            "log set-level loud",
            1,
            format!("[error] set overall log level failed: loud is no level of the log; there are {levels}\n"),
        ),
        ("log primary-level x", 1, format!("[error] x is no level of the log; there are {levels}\n")),
        ("message follow a/#", 0, traced.clone()),
        ("message follow a/# 5", 0, traced.clone()),
        ("message follow-client c1", 0, traced.clone()),
        ("message follow-client c1 5", 0, traced),
    ]
}

/// The cases of our own commands whose output is put together. Their times depend on the zone of the machine.
fn own_cases() -> Vec<(&'static str, u8, String)> {
    let (begin, end) = (local_time(1_582_249_657_000), local_time(1_582_249_718_000));
    let page = format!(
        "count          2\nbytes          2048\nmax_bytes      4096\noldest_age_ms  5000\nhasnext        yes\nposition       p\n\n\
         MSGID  PUBLISH_AT           TOPIC  QOS  FROM_CLIENTID  SIZE  ENCODING  PAYLOAD\n\
         0      {}  t      1    c              3     plain     a\\nb\n",
        local_time(1_000)
    );
    let active = "NODE             NAME              ACTIVATE_AT          MESSAGE\nemqx@s1.emqx.io  disk_sync_failed";
    let past = "NAME       ACTIVATE_AT          DEACTIVATE_AT        MESSAGE\npartition";
    let letters = "TIME                 ERROR   TARGET  PAYLOAD\n";
    vec![
        ("alarms list", 0, format!("{active}  {begin}  The disk has failed.\n")),
        ("alarms history", 0, format!("{past}  {begin}  {end}  Partition occurs at node e@h\n")),
        (
            "banned list",
            0,
            format!("AS        WHO  BY    AT                   REASON\nclientid  c    user  {begin}  spam\n"),
        ),
        ("bridges dead-letters b", 0, format!("{letters}{}  denied  up/1    x\n", local_time(7_000))),
        ("queues show $queue/t --limit 1", 0, page),
        ("security --node open --strict", 1, format!("{INSECURITY}Error: Findings: 1\n")),
        ("security --strict --node open", 1, format!("{INSECURITY}Error: Findings: 1\n")),
    ]
}

const SECURITY: &str = "e@h\n\nPORT  ADDRESS  TLS  LOGIN  ACL  BANS  MOUNT POINT\n\nNo findings.\n";
const INSECURITY: &str = "e@h

PORT        ADDRESS       TLS  LOGIN            ACL              BANS  MOUNT POINT
mqtt:tcp:a  0.0.0.0:1883  no   ANYBODY, mnesia  file, else deny  yes   -

mqtt:tcp:a
  acl  file  etc/acl.conf

Findings: 1
  anonymous         it is open
                    Remedy: close it
";

#[test]
fn commands_have_the_texts_and_exit_statuses_of_4_4() {
    let harness = Harness::canned(ANSWERS);
    let mut cases = [composed_cases(&harness), own_cases()].concat();
    cases.extend(CASES.iter().map(|&(line, status, text)| (line, status, text.to_owned())));
    let mut wrong = Vec::new();
    for (line, status, text) in &cases {
        let note = if line.starts_with("data export") { crate::ctl::data::NOT_EXPORTED } else { "" };
        let printed = harness.run(line);
        if printed != (*status, text.clone(), note.to_owned()) {
            wrong.push(format!("emqx_ctl {line}: {printed:?}"));
            continue;
        }
        // With --json the exit status is the same, and only failures have `error` and `message`.
        let (json_status, document) = harness.run_json(&line.replace(" --json", ""));
        assert_eq!(json_status, *status, "emqx_ctl {line} --json: {document}");
        let failed = document["error"].is_string() && document["message"].is_string();
        assert_eq!(failed, *status == 1, "emqx_ctl {line} --json: {document}");
    }
    // A row with nothing but a request and columns runs the same code as all others of its kind.
    let parser = parser(Program::EmqxCtl, &[]);
    let words = |line: &str| Vec::from_iter(line.split(' ').map(str::to_owned));
    let covered = Vec::from_iter(cases.iter().filter_map(|(line, ..)| Some(row_of(&parser, &words(line))?.words)));
    let lacking = parser.rows.iter().filter(|row| row.text.is_some() && !covered.contains(&row.words));
    wrong.extend(lacking.map(|row| format!("no case for {}", row.words)));
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}
