#!/usr/bin/env bash
# Test: two nodes are replaced under new names, and nobody removes the old ones. One of the new nodes then dies, and returns empty.
# Takes: 40 s
set -euo pipefail
. "$(dirname "$0")/lib.sh"
export EMQX_DASHBOARD__API_V5=on
story 4 cluster.autoclean=1d mqtt.session_alone_after=off
use_seeds "${hosts[@]}"
cluster s1 s2
begin_traffic
clients archive away
has_voters() { equal voters "$(ctl "$1" durable status --json | jq -r '[(.groups[]?, .nodes[].replica).voters[]] | unique | join(" ")')" "$(names "$@")"; }
# status_of PORT OPTION... : prints the code of /status on s4.
status_of() { on s4 curl -sS -m 10 -o /dev/null -w '%{http_code}' "${@:2}" "http://127.0.0.1:$1/status"; }

step "the new nodes start, and the old ones stop"
install_nodes s3 s4
start_nodes s3 s4
await_health
for h in s2 s1; do stop_nodes $h; unplug $h; done
eventually has_voters s3 s4
clients settle

step "s3 dies: only the probes that would kill s4 call it healthy"
kill_nodes s3
eventually is_unready s4
for port in 8081 18083; do
	prints 503 status_of $port
	prints 200 status_of $port --user-agent kube-probe/1.34
done
prints pong on s4 bin/emqx ping

step "s3 returns empty"
install_nodes s3
start_nodes s3
expect_serving
prints 200 status_of 18083
clients archive back
clients finish
echo "ok: $totals"
