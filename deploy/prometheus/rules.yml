# Alert rules for Prometheus. They expect that one job scrapes all nodes of a cluster: see docs/guide/monitoring.md.
# An alert with severity "page" needs somebody now.
groups:
  - name: emqx
    rules:
      - alert: EmqxNodeSilent
        expr: up{job=~"emqx.*"} == 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          action: "Run `emqx_ctl cluster doctor` on another node."

      - alert: EmqxClusterSplit
        expr: max by (job) (emqx_cluster_nodes_running) != min by (job) (emqx_cluster_nodes_running)
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "The nodes of {{ $labels.job }} disagree about who runs"
          action: "Run `emqx_ctl cluster doctor` on two nodes that disagree."

      - alert: EmqxSessionsWithoutQuorum
        expr: emqx_sessions_replicated_no_quorum > 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} refuses persistent sessions and their messages"
          action: "Run `emqx_ctl durable status`."

      - alert: EmqxSessionsCopyMissing
        # A restart of a node takes less.
        expr: max by (job) (emqx_sessions_replicated_copies_missing) > 0
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "The persistent sessions of {{ $labels.job }} lack {{ $value }} of their copies"
          action: "Run `emqx_ctl cluster doctor`."

      - alert: EmqxNodeRefuses
        expr: emqx_problems{alarm=~"node_not_joined|sessions_(no_copy|not_founded|memory_full|disk_full)|listener_(closed|full)|disk_stuck"} > 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} refuses clients or messages: {{ $labels.alarm }}"
          action: "Run `emqx_ctl alarms list` there."

      - alert: EmqxLoginBackEndDown
        # One page for the cluster, as all nodes use the same back end.
        expr: count by (job) (emqx_problems{alarm="login_back_end_down"} > 0)
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "A login back end does not answer {{ $value }} nodes of {{ $labels.job }}, which refuse its clients"
          action: "`emqx_ctl alarms list` names the back end and its error."

      - alert: EmqxMessagesMayBeLost
        expr: emqx_problems{alarm=~"sessions_(diverged|recovered)"} > 0
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} may have lost acknowledged messages: {{ $labels.alarm }}"
          action: "Run `emqx_ctl alarms list` there."

      - alert: EmqxMessagesUndelivered
        expr: increase(emqx_messages_undelivered[5m]) > 0
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} drops or refuses messages: {{ $labels.reason }}"
          action: "`emqx_ctl alarms list` and `alarms history` name the clients."

      - alert: EmqxMemberStopped
        # As shipped, cluster.autoclean removes a stopped member after 5 minutes. Then only EmqxNodeSilent is left.
        expr: max by (job) (emqx_cluster_nodes_stopped) > 0
        for: 2m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $value }} members of {{ $labels.job }} are stopped"
          action: "Start them, or remove them with `emqx_ctl cluster force-leave`."

      - alert: EmqxMemoryShort
        expr: emqx_memory_used / (emqx_memory_limit > 0) > 0.8
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its memory and begins to refuse clients"
          action: "Look for clients that do not read (mqueue_len), or raise node.max_memory."

      - alert: EmqxDiskFails
        expr: emqx_disk_failing > 0
        for: 30s
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} cannot write to its disk: QoS 1 and 2 messages that must be stored wait"
          action: "Make room below the data directory; the log has the error."

      - alert: EmqxDiskSlow
        expr: rate(emqx_disk_sync_seconds_sum[5m]) / rate(emqx_disk_sync_seconds_count[5m]) > 0.5
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "A sync of the disk of {{ $labels.instance }} takes {{ $value | humanizeDuration }}"

      - alert: EmqxLaneBehind
        expr: emqx_lanes_lag_seconds > 1
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "Messages from {{ $labels.instance }} to another node are {{ $value | humanizeDuration }} late"
          action: "Run `emqx_ctl cluster doctor` there."

      - alert: EmqxMessagesLostBetweenNodes
        expr: increase(emqx_frames_dropped[5m]) > 0
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} has dropped {{ $value | humanize }} messages for other nodes in 5 minutes"

      - alert: EmqxNodesDiffer
        # A table that has not changed for 10 minutes must be the same everywhere.
        expr: |
          count by (job, table) (count_values by (job, table) ("digest", emqx_table_digest)) > 1
          and on (job, table) max by (job, table) (changes(emqx_table_digest[10m])) == 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "The nodes of {{ $labels.job }} have different {{ $labels.table }} records"
          action: "Run `emqx_ctl cluster heal`."

      - alert: EmqxSlow
        expr: histogram_quantile(0.99, sum by (job, instance, le) (rate(emqx_publish_latency_seconds_bucket[5m]))) > 0.1
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "One in a hundred messages takes longer than {{ $value | humanizeDuration }} in {{ $labels.instance }}"

      - alert: EmqxConsumerBehind
        expr: max by (job, kind) (emqx_consumer_lag_seconds) > 300
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "A {{ $labels.kind }} is {{ $value | humanizeDuration }} behind its messages"
          action: "Sort the clients by their queues, or run `emqx_ctl durable status`. `emqx_ctl queues show` lists the messages."

      - alert: EmqxQueuesFull
        expr: rate(emqx_delivery_dropped_queue_full[5m]) > 0
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "Clients of {{ $labels.instance }} lose {{ $value | humanize }} messages a second: their queues are full"

      - alert: EmqxLoginsRefused
        expr: rate(emqx_client_auth_failure[5m]) > 10
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} refuses {{ $value | humanize }} logins a second"

      - alert: EmqxTlsFails
        expr: rate(emqx_tls_failures[5m]) > 1 and rate(emqx_tls_failures[5m]) > rate(emqx_tls_handshakes[5m])
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "Most TLS handshakes with {{ $labels.instance }} fail"
          action: "Look at the end of the certificates; the log has the reasons."

      - alert: EmqxResourceDown
        expr: count by (job, resource) (emqx_resource_up == 0)
        for: 2m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $value }} nodes cannot reach the resource {{ $labels.resource }}"
          action: "`emqx_ctl resources list --json` has the last error."

      - alert: EmqxRecordsLate
        expr: max by (job, buffer) (emqx_buffer_oldest_seconds) > 300
        for: 1m
        labels: {severity: ticket}
        annotations:
          summary: "The oldest record of {{ $labels.buffer }} has waited for {{ $value | humanizeDuration }}"
          action: "`emqx_ctl buffers list` has the last error."

      - alert: EmqxBufferNearlyFull
        expr: max by (job, buffer) (emqx_buffer_queued_bytes / emqx_buffer_max_bytes) > 0.8
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "The buffer {{ $labels.buffer }} is {{ $value | humanizePercentage }} full, and will drop records or refuse publishers"
          action: "Repair the receiver, resend or delete dead letters, or raise max_buffer_bytes."

      - alert: EmqxRecordsDropped
        expr: sum by (job, buffer) (increase(emqx_buffer_dropped[5m])) > 0
        labels: {severity: page}
        annotations:
          summary: "The buffer {{ $labels.buffer }} drops records"
          action: "`emqx_ctl alarms list` and `alarms history` have the cause."

      - alert: EmqxDeadLetters
        expr: sum by (job, buffer) (emqx_buffer_dead_letters) > 0
        for: 1m
        labels: {severity: ticket}
        annotations:
          summary: "The buffer {{ $labels.buffer }} has {{ $value }} dead letters"
          action: "Read them with `emqx_ctl buffers dead-letters`, then resend or delete them."

      - alert: EmqxActionFails
        expr: sum by (job, rule) (increase(emqx_action_failed[5m])) > 0
        labels: {severity: ticket}
        annotations:
          summary: "An action of the rule {{ $labels.rule }} fails"
          action: "`emqx_ctl rules list --json` has the last error."

      - alert: EmqxSourceDrops
        expr: sum by (job, resource) (increase(emqx_source_failed[5m])) > 0
        labels: {severity: ticket}
        annotations:
          summary: "The source {{ $labels.resource }} drops messages that it cannot publish"
          action: "`emqx_ctl resources list --json` has the cause."

      - alert: EmqxTenantAtLimit
        expr: max by (job, tenant, limit) (emqx_tenant_at_limit) > 0
        for: 2m
        labels: {severity: ticket}
        annotations:
          summary: "The tenant {{ $labels.tenant }} is at {{ $labels.limit }}"
          action: "`emqx_ctl tenants usage` has its load, and `tenants update` raises the limit."

      # An example for `broker.last_seen`, with a tenant for each site. The empty tenant has all other devices.
      - alert: EmqxSiteSilent
        expr: max by (job, tenant) (emqx_devices_online) == 0 and max by (job, tenant) (emqx_devices_offline) > 0
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "No device of the tenant '{{ $labels.tenant }}' is connected"
          action: "`flockmq devices list` shows since when, and why each has left."

      - alert: EmqxAlarm
        expr: emqx_alarms_active > 0
        for: 1m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value }} active alarms"
          action: "`emqx_ctl alarms list` says which."
