// biome-ignore-all format: generated
/** The texts of the alarms. Generated from `crates/node/src/alarms/kinds/texts.txt` by `make docs`. */

import { t } from "../../words.js";

/**
 * @typedef {{ title: string, text: string, todo: string, more?: Page }} Kind
 * @typedef {{ view: string, title: string }} Page A page that shows more.
 */

/** The kinds by the first part of an alarm's name, the most urgent first. @returns {Record<string, Kind>} */
export const kinds = () => ({
  node_not_joined: {
    title: t("A node has not joined its cluster"),
    text: t("It refuses clients until it has joined."),
    todo: t("Join it to a member. The message has the command."),
    more: { view: "cluster", title: t("Show the cluster") },
  },
  sessions_no_quorum: {
    title: t("Persistent sessions have no quorum"),
    text: t("The node refuses persistent sessions and messages for them."),
    todo: t("Start the missing nodes, or repair the network or the disk."),
    more: { view: "cluster", title: t("Show the cluster") },
  },
  sessions_group_no_quorum: {
    title: t("Some session groups have no quorum"),
    text: t("The node refuses the sessions of these groups and messages for them. It serves all others."),
    todo: t("Start the missing nodes, or repair the network or the disk."),
    more: { view: "cluster", title: t("Show the cluster") },
  },
  sessions_no_copy: {
    title: t("A node has no copy of the sessions yet"),
    text: t("The node refuses persistent sessions and messages for them."),
    todo: t("Wait for the copy. If it does not come, check the connections."),
    more: { view: "cluster", title: t("Show the cluster") },
  },
  sessions_not_founded: {
    title: t("Replication has not begun"),
    text: t("The node refuses persistent sessions and messages for them."),
    todo: t("Start or upgrade the nodes that the alarm names, or remove them."),
    more: { view: "cluster", title: t("Show the cluster") },
  },
  sessions_memory_full: {
    title: t("The memory for sessions is full"),
    text: t("The largest queues drop or refuse messages."),
    todo: t("Let the clients take their messages, or end their sessions."),
    more: { view: "clients", title: t("Show the clients") },
  },
  sessions_disk_full: {
    title: t("The disk for sessions is full"),
    text: t("The largest queues drop or refuse messages."),
    todo: t("Free some space. The node goes on by itself."),
    more: { view: "clients", title: t("Show the clients") },
  },
  messages_refused: {
    title: t("Messages are refused"),
    text: t("The alarm has the reason and the clients. It ends 15 seconds after the last message."),
    todo: t("Remove the cause, or raise the limit that it names."),
    more: { view: "counters", title: t("Drops by reason") },
  },
  messages_dropped: {
    title: t("Messages are dropped"),
    text: t("The alarm has the reason and the clients. It ends 15 seconds after the last message."),
    todo: t("Remove the cause, or raise the limit that it names."),
    more: { view: "counters", title: t("Drops by reason") },
  },
  consumer_stalled: {
    title: t("A consumer is stalled"),
    text: t("It does not get past one message, so all later ones wait."),
    todo: t("Mend the client, or remove that message."),
    more: { view: "clients", title: t("Show the clients") },
  },
  queue_dead_letters: {
    title: t("A queue has dead letters"),
    text: t("These jobs have failed too often, or a worker has refused them."),
    todo: t("Mend the workers and resend the jobs, or delete them."),
    more: { view: "streams", title: t("Streams and queues") },
  },
  stream_cut: {
    title: t("A stream is full"),
    text: t("It drops messages before their maximum age."),
    todo: t("Raise the size of the stream, or lower its maximum age."),
    more: { view: "streams", title: t("Streams") },
  },
  stream_gap: {
    title: t("A reader has missed messages"),
    text: t("The stream had dropped them before the reader came."),
    todo: t("Raise the limits of the stream, or let the reader come earlier."),
    more: { view: "streams", title: t("Streams") },
  },
  sessions_diverged: {
    title: t("Copies of the sessions have diverged"),
    text: t("Acknowledged messages may be lost."),
    todo: t("Check the data of the consumers. Then end this alarm."),
  },
  sessions_recovered: {
    title: t("Sessions go on after the loss of their quorum"),
    text: t("Acknowledged messages may be lost."),
    todo: t("Check the data of the consumers. Then end this alarm."),
  },
  sessions_queue_high: {
    title: t("A queue is nearly full"),
    text: t("A full queue holds its publishers back or drops its oldest messages."),
    todo: t("Let the clients take their messages, or end their sessions."),
    more: { view: "cluster", title: t("Show the cluster") },
  },
  sessions_queue_gap: {
    title: t("A queue has dropped messages"),
    text: t("Its consumer learns of that with its next message."),
    todo: t("Let the clients take their messages, or end their sessions."),
    more: { view: "cluster", title: t("Show the cluster") },
  },
  sessions_damaged: {
    title: t("Queued messages are damaged"),
    text: t("They are lost unless another node has an intact copy."),
    todo: t("Check the disk. Then end this alarm."),
  },
  sessions_data_needed: {
    title: t("The data of stopped nodes is needed"),
    text: t("They may have the only copy of persistent sessions."),
    todo: t("Keep their data, and start them again."),
    more: { view: "cluster", title: t("Show the cluster") },
  },
  sessions_alone: {
    title: t("One of two nodes goes on alone"),
    text: t("New messages are on one disk only, and may come twice later."),
    todo: t("Start the missing nodes, or repair the network or the disk."),
    more: { view: "cluster", title: t("Show the cluster") },
  },
  sessions_disk_slow: {
    title: t("The disk of a node is slow"),
    text: t("Only the persistent clients of this node wait for it."),
    todo: t("Check the disk."),
    more: { view: "cluster", title: t("Show the cluster") },
  },
  sessions_copy_missing: {
    title: t("A copy of the sessions is missing"),
    text: t("A further failure may stop persistent sessions or lose messages."),
    todo: t("Start the missing nodes, or repair the network or the disk."),
    more: { view: "cluster", title: t("Show the cluster") },
  },
  sessions_not_replicated: {
    title: t("Sessions are not replicated"),
    text: t("A member has not answered yet."),
    todo: t("Start or upgrade the nodes that the alarm names, or remove them."),
    more: { view: "cluster", title: t("Show the cluster") },
  },
  node_too_old: {
    title: t("A node runs a release that is too old"),
    text: t("It cannot be in a cluster with this version."),
    todo: t("Upgrade the nodes. The message has the release and the steps."),
    more: { view: "cluster", title: t("Show the cluster") },
  },
  discovery_needs_join: {
    title: t("A discovered node does not join"),
    text: t("Its discovery is off or manual, or it cannot reach this node. Its clients get no messages from here."),
    todo: t("Run the join command on the node whose data may be deleted."),
    more: { view: "cluster", title: t("Show the cluster") },
  },
  node_down: {
    title: t("A member is down"),
    text: t("It has ended without a stop, or cannot be reached."),
    todo: t("Start it again, or remove it from the cluster."),
    more: { view: "cluster", title: t("Show the cluster") },
  },
  partition: {
    title: t("A node is silent"),
    text: t("The network between the nodes is split, or a host is down or hangs."),
    todo: t("Check that host first. After a split the sides merge by themselves."),
    more: { view: "cluster", title: t("Show the cluster") },
  },
  data_lane_down: {
    title: t("Two nodes cannot connect"),
    text: t("Neither node reaches the other, so messages between them wait."),
    todo: t("Examine the connections on both nodes. One direction that works is enough."),
    more: { view: "cluster", title: t("Show the cluster") },
  },
  disk_write_failed: {
    title: t("The disk cannot be written"),
    text: t("It is full, read-only or broken. Publishers wait if their messages have to be stored."),
    todo: t("Free some space. The node goes on by itself."),
  },
  disk_sync_failed: {
    title: t("The disk lost data"),
    text: t("The node writes the lost records again."),
    todo: t("Check dmesg and smartctl, and replace the disk if they show errors. Then end this alarm."),
  },
  store_damaged: {
    title: t("Stored data was damaged"),
    text: t("After a power cut or a fault of the disk, the node repaired its files and runs with all readable records."),
    todo: t("Other members have the missing records, except delayed messages and sessions. If this returns, replace the disk."),
  },
  high_memory_usage: {
    title: t("The node is short of memory"),
    text: t("It uses 80 % of node.max_memory and refuses new clients."),
    todo: t("Add a node, or raise node.max_memory if the host has more."),
  },
  listener_closed: {
    title: t("A listener is closed"),
    text: t("Another program has its port, or it has no valid certificate."),
    todo: t("End the other program, or correct the certificate: the listener opens by itself."),
    more: { view: "listeners", title: t("Show the listeners") },
  },
  lwm2m_identity_mismatch: {
    title: t("An LwM2M device has the name of another"),
    text: t("Its endpoint name differs from the identity of its key or certificate, so one key can act for any device."),
    todo: t("Set lwm2m.check_identity to on, or to off if devices share a key."),
  },
  lwm2m_store_full: {
    title: t("LwM2M registrations are not stored"),
    text: t("New devices work, but a restart of their node ends their registrations."),
    todo: t("Raise lwm2m.max_stored_bytes, or check the disk."),
  },
  node_evacuated: {
    title: t("A node is evacuated"),
    text: t("It gives its clients to other nodes and takes no new ones, even after a restart."),
    todo: t("Stop the evacuation when the node should serve again."),
    more: { view: "draining", title: t("Show evacuations and rebalances") },
  },
  sessions_not_moved: {
    title: t("Sessions could not leave a node"),
    text: t("They stay on the evacuated node, which tries again by itself."),
    todo: t("Start a node that can take them before you stop this one."),
    more: { view: "draining", title: t("Show evacuations and rebalances") },
  },
  rebalance_failed: {
    title: t("A rebalance has ended early"),
    text: t("The donors take clients again, but the load may still be uneven."),
    todo: t("Remove the cause and start it again, or clear this alarm."),
    more: { view: "draining", title: t("Show evacuations and rebalances") },
  },
  listener_stopped: {
    title: t("A listener is stopped"),
    text: t("An operator has stopped it, so it takes no new clients."),
    todo: t("Start it again, or clear this alarm if the listener is not needed."),
    more: { view: "listeners", title: t("Show the listeners") },
  },
  listener_full: {
    title: t("A listener is full"),
    text: t("It has reached max_connections or the limit of open files, and refuses new clients."),
    todo: t("Raise the limit, or add a node."),
    more: { view: "listeners", title: t("Show the listeners") },
  },
  acl_denies_messages: {
    title: t("The ACL disconnects devices"),
    text: t("They send a message that the ACL denies, and repeat it after each reconnect."),
    todo: t("Add a rule that allows the topic, or set acl_deny_action to ignore."),
  },
  acl_denies_session: {
    title: t("The ACL refuses devices"),
    text: t("It no longer allows a subscription of their sessions. Their messages wait."),
    todo: t("Add a rule that allows the subscription, or end the session."),
  },
  tenant_labels_full: {
    title: t("Tenants share a label in the metrics"),
    text: t("The API still has the usage of each one."),
    todo: t("Raise tenants.max_metric_labels."),
  },
  tenant_refused: {
    title: t("A tenant is refused for lack of memory"),
    text: t("It is the largest one that grows. Other tenants go on."),
    todo: t("Let it consume or delete its messages, or give the nodes more memory."),
  },
  tenant_limit: {
    title: t("A tenant is at a limit"),
    text: t("Its clients are slowed or refused."),
    todo: t("Raise the limit of the tenant, or reduce its load."),
  },
  disk_stuck: {
    title: t("The disk does not answer"),
    text: t("Publishers wait if their messages have to be stored."),
    todo: t("Check dmesg and the storage system. The node goes on by itself."),
  },
  certificate_expires: {
    title: t("A certificate expires"),
    text: t("Devices refuse the connection when it has expired."),
    todo: t("Replace its files. The node reads them by itself."),
    more: { view: "listeners", title: t("Show the listeners") },
  },
  crl_missing: {
    title: t("A revocation list is missing"),
    text: t("The clients that need it are refused."),
    todo: t("Provide the list that the alarm names. The node reads it by itself."),
    more: { view: "listeners", title: t("Show the listeners") },
  },
  tls_file_invalid: {
    title: t("A changed TLS file is invalid"),
    text: t("The listener uses the old file, and stays closed after a restart."),
    todo: t("Replace its files. The node reads them by itself."),
    more: { view: "listeners", title: t("Show the listeners") },
  },
  restore_paused: {
    title: t("The cluster is paused after a restore"),
    text: t("Sinks, sources, bridges, discovery and the continuous backup do not run."),
    todo: t("Resume the cluster, unless this is a rehearsal."),
    more: { view: "backups", title: t("Show the backups") },
  },
  backup_lags: {
    title: t("The continuous backup lags"),
    text: t("It trails by more than 10 s. If the cluster is lost now, the later data is lost too."),
    todo: t("Repair the target, or the quorum of the sessions. The alarm names the cause."),
    more: { view: "backups", title: t("Show the backups") },
  },
  backup_failed: {
    title: t("A scheduled backup has failed"),
    text: t("The node tries again within 5 minutes."),
    todo: t("Check the free space and the permissions of data/backup."),
  },
  low_disk_space: {
    title: t("The disk is nearly full"),
    text: t("Less than a tenth of the disk with the node's data is free, and less than 5 GB."),
    todo: t("Free some space: old logs, backups and traces first."),
  },
  buffer_dropping: {
    title: t("A buffer drops records"),
    text: t("Data of a rule, web hook or bridge does not reach its receiver."),
    todo: t("Repair the receiver, or raise the limits of the buffer."),
  },
  buffer_disk_failed: {
    title: t("A buffer cannot use its disk"),
    text: t("New records wait in memory, and would not survive a restart."),
    todo: t("Free some space, or correct the rights of the directory."),
  },
  buffer_high: {
    title: t("A buffer is nearly full"),
    text: t("A full buffer drops its oldest records. With at_least_once it refuses publishers."),
    todo: t("Repair the receiver, or raise the limits of the buffer."),
  },
  receiver_failing: {
    title: t("A receiver takes no records"),
    text: t("Records for it wait in their buffers."),
    todo: t("Check that it runs, and that this node reaches it. The alarm has its last error."),
  },
  buffer_late: {
    title: t("Records are late"),
    text: t("The receiver is away, or slower than the publishers."),
    todo: t("Repair the receiver, or give it more connections or larger batches."),
  },
  dead_letters: {
    title: t("A buffer has dead letters"),
    text: t("The receiver has refused these records."),
    todo: t("Read their causes under Rules, Buffers. Then resend or delete them."),
  },
  dead_letters_full: {
    title: t("The dead letters of a buffer are at their limit"),
    text: t("The devices that have caused them are refused. Other devices go on."),
    todo: t("Read their causes under Rules, Buffers. Then resend or delete them."),
  },
  web_hook_invalid: {
    title: t("The web hook has an invalid setting"),
    text: t("It posts no events."),
    todo: t("Correct the setting that the alarm names, and reload the plugin."),
  },
  bridge_down: {
    title: t("A bridge is down"),
    text: t("Records for it wait in their buffers."),
    todo: t("Check that it runs, and that this node reaches it. The alarm has its last error."),
  },
  resource: {
    title: t("A resource cannot be reached"),
    text: t("Records for it wait in their buffers."),
    todo: t("Check that it runs, and that this node reaches it. The alarm has its last error."),
    more: { view: "rules/resources", title: t("Resources") },
  },
  rule_definitions: {
    title: t("Rules of the configuration cannot run"),
    text: t("They handle no messages. The other rules run."),
    todo: t("Correct the definitions that the alarm names, and reload the files."),
    more: { view: "rules", title: t("Rules") },
  },
  login_back_end_down: {
    title: t("An authentication back end does not answer"),
    text: t("Clients that only this system knows are refused. Connected ones stay."),
    todo: t("Check that it runs, and that this node reaches it. The alarm has its last error."),
    more: { view: "authentication/sources", title: t("Back ends") },
  },
  login_back_end_failover: {
    title: t("An authentication back end uses a spare server"),
    text: t("Its first server has failed or was too slow. Clients are not affected."),
    todo: t("Check the server that the alarm names. The node returns to it by itself."),
    more: { view: "authentication/sources", title: t("Back ends") },
  },
  hook_server_down: {
    title: t("A hook server does not answer"),
    text: t("Logins and operations that it decides may be refused. Messages are published unchanged."),
    todo: t("Check that it runs, and that this node reaches it. The alarm has its last error."),
  },
  settings_not_applied: {
    title: t("A node cannot apply settings of the cluster"),
    text: t("It keeps its earlier values for the settings that the alarm names."),
    todo: t("Mend the cause on that node, or undo the change. The node tries again by itself."),
  },
  access_settings_ignored: {
    title: t("Access settings of EMQX 5 have no effect"),
    text: t("Clients that EMQX 5 would refuse may get in."),
    todo: t("Set up the same protection here. Then remove the variables and files that the alarm names, and restart the node."),
  },
  open_access: {
    title: t("Strangers can get in"),
    text: t("A shipped value that everybody knows is in force, or a port lacks a protection."),
    todo: t("Change the setting that the alarm names."),
  },
  shipped_acl_unanswered: {
    title: t("A shipped ACL setting has never worked"),
    text: t("An authentication back end also gets ACL queries, and has never answered. The other sources decide."),
    todo: t("If the back end is for authentication only, remove the line that the alarm names, and reload the plugin."),
  },
  data_lane_lag: {
    title: t("Messages between nodes are late"),
    text: t("They wait for more than 5 seconds."),
    todo: t("The other node or the network is too slow. Compare load and round trips."),
    more: { view: "cluster", title: t("Show the cluster") },
  },
  high_system_memory_usage: {
    title: t("The host is short of memory"),
    text: t("More than os_mon.sysmem_high_watermark is in use, by all programs together."),
    todo: t("Find the program that uses it, or add memory."),
  },
  high_cpu_usage: {
    title: t("High CPU usage"),
    text: t("For a minute the processors worked more than os_mon.cpu_high_watermark allows, for all programs together."),
    todo: t("Find the program that uses the CPU. If it is FlockMQ, add a node or processors."),
  },
  cluster_state_damaged: {
    title: t("The list of members was damaged"),
    text: t("The node goes on from its copy of the list. Without a copy it runs alone."),
    todo: t("Check the disk. If the node runs alone, join it to a member."),
    more: { view: "cluster", title: t("Show the cluster") },
  },
  node_stopped: {
    title: t("A member was stopped"),
    text: t("An operator has stopped it in an orderly way."),
    todo: t("Nothing, if that was planned."),
    more: { view: "cluster", title: t("Show the cluster") },
  },
  clock_skew: {
    title: t("The clocks differ"),
    text: t("The clocks of two nodes are at least 2 s apart."),
    todo: t("Set both by NTP."),
  },
  conn_congestion: {
    title: t("Clients read too slowly"),
    text: t("They get messages faster than they read them, so their queues fill."),
    todo: t("Check their network, or let them subscribe to less."),
    more: { view: "clients", title: t("Show the clients") },
  },
});
