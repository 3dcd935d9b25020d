# Cases for `promtool test rules`: figures of a sick cluster, and the alerts that must come of them.
rule_files: [rules.yml]
evaluation_interval: 30s
tests:
  - interval: 30s
    input_series:
      - {series: 'up{job="emqx",instance="a"}', values: '1x60'}
      - {series: 'up{job="emqx",instance="b"}', values: '1x20 0x40'}
      - {series: 'emqx_cluster_nodes_running{job="emqx",instance="a"}', values: '3x60'}
      - {series: 'emqx_cluster_nodes_running{job="emqx",instance="b"}', values: '2x60'}
      - {series: 'emqx_memory_used{job="emqx",instance="a"}', values: '90x60'}
      - {series: 'emqx_memory_limit{job="emqx",instance="a"}', values: '100x60'}
      # Without a limit the limit is 0.
      - {series: 'emqx_memory_used{job="emqx",instance="b"}', values: '90x60'}
      - {series: 'emqx_memory_limit{job="emqx",instance="b"}', values: '0x60'}
      - {series: 'emqx_sessions_replicated_copies_missing{job="emqx",instance="a"}', values: '1x60'}
      - {series: 'emqx_problems{job="emqx",instance="a",alarm="sessions_disk_full"}', values: '1x60'}
      - {series: 'emqx_problems{job="emqx",instance="a",alarm="node_not_joined"}', values: '0x60'}
      - {series: 'emqx_messages_undelivered{job="emqx",instance="a",reason="no_quorum"}', values: '0x5 7x55'}
      # These differ for good. Retained messages change all the time, so that the nodes are rarely seen alike.
      - {series: 'emqx_table_digest{job="emqx",instance="a",table="access"}', values: '11x60'}
      - {series: 'emqx_table_digest{job="emqx",instance="b",table="access"}', values: '12x60'}
      - {series: 'emqx_table_digest{job="emqx",instance="a",table="retained"}', values: '1+1x60'}
      - {series: 'emqx_table_digest{job="emqx",instance="b",table="retained"}', values: '2+1x60'}
    alert_rule_test:
      - eval_time: 5m
        alertname: EmqxNodeSilent
      - eval_time: 15m
        alertname: EmqxNodeSilent
        exp_alerts:
          - exp_labels: {severity: page, job: emqx, instance: b}
            exp_annotations:
              summary: b does not answer
              action: "Run `emqx_ctl cluster doctor` on another node."
      - eval_time: 5m
        alertname: EmqxClusterSplit
        exp_alerts:
          - exp_labels: {severity: page, job: emqx}
            exp_annotations:
              summary: The nodes of emqx disagree about who runs
              action: "Run `emqx_ctl cluster doctor` on two nodes that disagree."
      - eval_time: 5m
        alertname: EmqxMemoryShort
        exp_alerts:
          - exp_labels: {severity: page, job: emqx, instance: a}
            exp_annotations:
              summary: a uses 90% of its memory and begins to refuse clients
              action: "Look for clients that do not read (mqueue_len), or raise node.max_memory."
      - eval_time: 25m
        alertname: EmqxNodesDiffer
        exp_alerts:
          - exp_labels: {severity: ticket, job: emqx, table: access}
            exp_annotations:
              summary: The nodes of emqx have different access records
              action: "Run `emqx_ctl cluster heal`."
      - eval_time: 5m
        alertname: EmqxSessionsCopyMissing
        exp_alerts:
          - exp_labels: {severity: page, job: emqx}
            exp_annotations:
              summary: The persistent sessions of emqx lack 1 of their copies
              action: "Run `emqx_ctl cluster doctor`."
      - eval_time: 5m
        alertname: EmqxNodeRefuses
        exp_alerts:
          - exp_labels: {severity: page, job: emqx, instance: a, alarm: sessions_disk_full}
            exp_annotations:
              summary: "a refuses clients or messages: sessions_disk_full"
              action: "Run `emqx_ctl alarms list` there."
      - eval_time: 5m
        alertname: EmqxMessagesUndelivered
        exp_alerts:
          - exp_labels: {severity: ticket, job: emqx, instance: a, reason: no_quorum}
            exp_annotations:
              summary: "a drops or refuses messages: no_quorum"
              action: "`emqx_ctl alarms list` and `alarms history` name the clients."
  - interval: 30s
    input_series:
      - {series: 'emqx_resource_up{job="emqx",instance="a",resource="db"}', values: '0x20'}
      - {series: 'emqx_resource_up{job="emqx",instance="b",resource="db"}', values: '1x20'}
      - {series: 'emqx_buffer_oldest_seconds{job="emqx",instance="a",buffer="r/a"}', values: '600x20'}
      - {series: 'emqx_buffer_oldest_seconds{job="emqx",instance="a",buffer="web_hook"}', values: '5x20'}
      - {series: 'emqx_buffer_queued_bytes{job="emqx",instance="a",buffer="r/a"}', values: '90x20'}
      - {series: 'emqx_buffer_queued_bytes{job="emqx",instance="b",buffer="r/a"}', values: '0x20'}
      - {series: 'emqx_buffer_max_bytes{job="emqx",instance="a",buffer="r/a"}', values: '100x20'}
      - {series: 'emqx_buffer_max_bytes{job="emqx",instance="b",buffer="r/a"}', values: '100x20'}
      - {series: 'emqx_buffer_dropped{job="emqx",instance="a",buffer="r/a"}', values: '0x5 7x15'}
      - {series: 'emqx_buffer_dropped{job="emqx",instance="a",buffer="web_hook"}', values: '7x20'}
      - {series: 'emqx_buffer_dead_letters{job="emqx",instance="a",buffer="r/a"}', values: '2x20'}
      - {series: 'emqx_buffer_dead_letters{job="emqx",instance="b",buffer="r/a"}', values: '3x20'}
      - {series: 'emqx_action_failed{job="emqx",instance="a",rule="r",action="a"}', values: '0x5 7x15'}
      - {series: 'emqx_source_failed{job="emqx",instance="a",resource="db"}', values: '0x5 7x15'}
    alert_rule_test:
      - eval_time: 5m
        alertname: EmqxResourceDown
        exp_alerts:
          - exp_labels: {severity: ticket, job: emqx, resource: db}
            exp_annotations:
              summary: 1 nodes cannot reach the resource db
              action: "`emqx_ctl resources list --json` has the last error."
      - eval_time: 5m
        alertname: EmqxRecordsLate
        exp_alerts:
          - exp_labels: {severity: ticket, job: emqx, buffer: r/a}
            exp_annotations:
              summary: The oldest record of r/a has waited for 10m 0s
              action: "`emqx_ctl buffers list` has the last error."
      - eval_time: 5m
        alertname: EmqxBufferNearlyFull
        exp_alerts:
          - exp_labels: {severity: page, job: emqx, buffer: r/a}
            exp_annotations:
              summary: The buffer r/a is 90% full, and will drop records or refuse publishers
              action: "Repair the receiver, resend or delete dead letters, or raise max_buffer_bytes."
      - eval_time: 5m
        alertname: EmqxRecordsDropped
        exp_alerts:
          - exp_labels: {severity: page, job: emqx, buffer: r/a}
            exp_annotations:
              summary: The buffer r/a drops records
              action: "`emqx_ctl alarms list` and `alarms history` have the cause."
      - eval_time: 5m
        alertname: EmqxDeadLetters
        exp_alerts:
          - exp_labels: {severity: ticket, job: emqx, buffer: r/a}
            exp_annotations:
              summary: The buffer r/a has 5 dead letters
              action: "Read them with `emqx_ctl buffers dead-letters`, then resend or delete them."
      - eval_time: 5m
        alertname: EmqxActionFails
        exp_alerts:
          - exp_labels: {severity: ticket, job: emqx, rule: r}
            exp_annotations:
              summary: An action of the rule r fails
              action: "`emqx_ctl rules list --json` has the last error."
      - eval_time: 5m
        alertname: EmqxSourceDrops
        exp_alerts:
          - exp_labels: {severity: ticket, job: emqx, resource: db}
            exp_annotations:
              summary: The source db drops messages that it cannot publish
              action: "`emqx_ctl resources list --json` has the cause."

  - interval: 1m
    input_series:
      - series: 'emqx_tenant_at_limit{job="emqx", instance="a", tenant="acme", limit="max_sessions"}'
        values: 1x5
    alert_rule_test:
      - eval_time: 5m
        alertname: EmqxTenantAtLimit
        exp_alerts:
          - exp_labels: {severity: ticket, job: emqx, tenant: acme, limit: max_sessions}
            exp_annotations:
              summary: The tenant acme is at max_sessions
              action: "`emqx_ctl tenants usage` has its load, and `tenants update` raises the limit."
  - interval: 30s
    input_series:
      - {series: 'emqx_problems{job="emqx",instance="a",alarm="login_back_end_down"}', values: '0 1 0 0 1x8 0x8'}
      - {series: 'emqx_problems{job="emqx",instance="b",alarm="login_back_end_down"}', values: '0 0 0 0 1x8 0x8'}
      - {series: 'emqx_problems{job="emqx",instance="c",alarm="login_back_end_down"}', values: '0x20'}
    alert_rule_test:
      - {eval_time: 90s, alertname: EmqxLoginBackEndDown, exp_alerts: []}
      - eval_time: 4m
        alertname: EmqxLoginBackEndDown
        exp_alerts:
          - exp_labels: {severity: page, job: emqx}
            exp_annotations:
              summary: A login back end does not answer 2 nodes of emqx, which refuse its clients
              action: "`emqx_ctl alarms list` names the back end and its error."
      - {eval_time: 9m, alertname: EmqxLoginBackEndDown, exp_alerts: []}

  - interval: 1m
    input_series:
      - {series: 'emqx_consumer_lag_seconds{job="emqx",instance="a",kind="shared_group"}', values: 0+60x12}
      - {series: 'emqx_consumer_lag_seconds{job="emqx",instance="b",kind="shared_group"}', values: 0+60x12}
      - {series: 'emqx_consumer_lag_seconds{job="emqx",instance="a",kind="client"}', values: 0x10 900 900}
    alert_rule_test:
      - eval_time: 12m
        alertname: EmqxConsumerBehind
        exp_alerts:
          - exp_labels: {severity: ticket, job: emqx, kind: shared_group}
            exp_annotations:
              summary: A shared_group is 12m 0s behind its messages
              action: "Sort the clients by their queues, or run `emqx_ctl durable status`. `emqx_ctl queues show` lists the messages."

  - interval: 1m
    input_series:
      - {series: 'emqx_devices_online{job="emqx",instance="a",tenant="hall-7"}', values: 3 0x12}
      - {series: 'emqx_devices_offline{job="emqx",instance="a",tenant="hall-7"}', values: 0 3x12}
      - {series: 'emqx_devices_online{job="emqx",instance="a",tenant="hall-8"}', values: 1x13}
      - {series: 'emqx_devices_offline{job="emqx",instance="a",tenant="hall-8"}', values: 2x13}
    alert_rule_test:
      - eval_time: 12m
        alertname: EmqxSiteSilent
        exp_alerts:
          - exp_labels: {severity: ticket, job: emqx, tenant: hall-7}
            exp_annotations:
              summary: No device of the tenant 'hall-7' is connected
              action: "`flockmq devices list` shows since when, and why each has left."
