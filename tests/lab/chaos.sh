#!/usr/bin/env bash
# Test: a cluster keeps its persistent sessions and all acknowledged messages under faults of processes, disks, clocks and network.
# Takes: 130 s
#
# Each round injects one fault, repairs it, and waits until the cluster is healthy and the clients have all messages.
# tests/README.md lists the variables.
set -euo pipefail
. "$(dirname "$0")/lib.sh"
for part in clients dice disks nodes faults; do . "tests/lab/chaos/$part.sh"; done
: "${SINK:=false}"
# Only `quorum` has the log that `at_least_once` needs.
[[ ${DURABILITY:-quorum} == quorum ]] || SINK=false
if $SINK; then . tests/lab/chaos/sink.sh; fi
read -ra kinds <<<"$(tr , ' ' <<<"${FAULTS:-$(all_faults)}")"
: "${SEED:=1}" "${ROUNDS:=${#kinds[@]}}" "${NODES:=3}" "${DURABILITY:=quorum}" "${RATE:=150}"
: "${REPLICAS:=3}" "${RACKS:=0}" "${HOLD_MS:=3500}" "${BALLAST:=false}" "${BACKLOG_MB:=0}"
for kind in "${kinds[@]}"; do declare -F "fault_$kind" >/dev/null || die "no fault $kind; there are: $(all_faults)"; done
mapfile -t hosts < <(seq -f 's%g' "$NODES")
declare -A injected=()
round=0

make_cluster() {
	local h settings=(mqtt.session_durability="$DURABILITY" "${LOSSLESS[@]}")
	# The checker allows no duplicates of QoS 2, which a node that goes on alone may cause.
	[[ $DURABILITY != quorum ]] || settings+=(mqtt.session_replicas="$REPLICAS" mqtt.session_alone_after=off)
	((BACKLOG_MB == 0)) || settings+=(node.max_memory=128MB zone.external.max_mqueue_bytes=0)
	cc -shared -fPIC -o "$DIR/faults.so" tests/it/{failing_sync,wrong_clock}.c -ldl
	preload=$DIR/faults.so
	for h in "${hosts[@]}"; do
		node "$h" "emqx@$h.emqx.io" "${settings[@]}"
		((RACKS == 0)) || set_key "$DIR/$h/etc/emqx.conf" node.rack "$(rack_of "$h")"
		new_disk "$h" || skip "no ext4 image can be mounted here"
	done
	start_nodes "${hosts[@]}"
	for h in "${hosts[@]:1}"; do join_node "$h" s1; done
	await_health
}

# The archive stays away while BACKLOG_MB of messages of 32 kB are queued for it.
fill_backlog() {
	local mb
	clients archive away
	for ((mb = 0; mb < BACKLOG_MB; mb += 16)); do
		clients bulk 500
		clients settle
	done
}

end_run() {
	local rc=$? kind verdicts=([0]="no violation" [130]=interrupted)
	set +e
	((rc == 0 || rc == 77)) || keep_evidence "$TARGET_DIR/chaos/seed-$SEED-$$"
	remove_lab
	if $SINK; then rm -rf "$sink_dir"; fi
	((rc != 77)) || exit $rc
	say "$round rounds on $NODES nodes in $SECONDS s: ${verdicts[rc]:-FAILED}"
	for kind in "${kinds[@]}"; do printf '%6d %s\n' "${injected[$kind]:-0}" "$kind"; done
	echo "$totals"
	echo "repeat with: make chaos SEED=$SEED ROUNDS=$ROUNDS NODES=$NODES RACKS=$RACKS SESSION_GROUPS=$SESSION_GROUPS REPLICAS=$REPLICAS DURABILITY=$DURABILITY RATE=$RATE HOLD_MS=$HOLD_MS BALLAST=$BALLAST SINK=$SINK BACKLOG_MB=$BACKLOG_MB${FAULTS:+ FAULTS=$FAULTS}"
	exit $rc
}

lab "$NODES"
trap end_run EXIT
trap 'exit 130' INT TERM
make_cluster
options=()
if $SINK; then make_sink; options=(--sink "$(sink_address)"); fi
start_clients "${options[@]}" --seed "$SEED" --rate "$RATE" --ballast "$BALLAST" --archive "$( ((BACKLOG_MB)) && echo true || echo false)"
clients settle

deck=()
while ((round < ROUNDS)); do
	round=$((round + 1))
	# A seed for each round keeps the later rounds the same if this one draws more or fewer numbers.
	RANDOM=$((SEED * 100003 + round * 7919))
	((${#deck[@]})) || { deck=("${kinds[@]}"); shuffle deck; }
	kind=${deck[0]} deck=("${deck[@]:1}")
	# The backlog waits through seven faults, and the eighth meets its delivery.
	((BACKLOG_MB == 0 || round % 8 != 1)) || fill_backlog
	((BACKLOG_MB == 0 || round % 8 != 0)) || clients archive back
	choose_victims
	injected[$kind]=$((${injected[$kind]:-0} + 1))
	echo "round $round of $ROUNDS: $kind (at $SECONDS s, ${totals%%,*})"
	note "round $round: $kind, leader ${leader:-unknown}"
	wait_ms 100 600
	# A third of the faults of nodes meet a backlog of records.
	if $SINK && [[ $kind != sink_* ]] && ((RANDOM % 3 == 0)); then break_sink; wait_ms 300 1500; fi
	[[ $kind != partition* ]] || clients split on
	"fault_$kind"
	if $SINK; then repair_sink; fi
	await_health
	[[ $kind != partition* ]] || clients split off
	clients settle
done
((BACKLOG_MB == 0)) || clients archive back
clients finish
