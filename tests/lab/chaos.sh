#!/usr/bin/env bash
# Test: a cluster keeps its persistent sessions and all acknowledged messages under faults of processes, disks, clocks and network.
#
# Each round injects one fault, repairs it, and waits until the cluster is healthy and the clients have all messages.
# tests/README.md lists the variables.
set -euo pipefail
. "$(dirname "$0")/lib.sh"
for part in dice disks nodes faults; do . "tests/lab/chaos/$part.sh"; done
read -ra kinds <<<"$(tr , ' ' <<<"${FAULTS:-$(all_faults)}")"
: "${SEED:=1}" "${ROUNDS:=${#kinds[@]}}" "${NODES:=3}" "${DURABILITY:=quorum}" "${RATE:=150}"
: "${REPLICAS:=3}" "${HOLD_MS:=3500}" "${BALLAST:=false}" "${BENCH:=$TARGET_DIR/debug/emqx_bench}"
for kind in "${kinds[@]}"; do declare -F "fault_$kind" >/dev/null || die "no fault $kind; there are: $(all_faults)"; done
[[ -x $BENCH ]] || die "$BENCH is missing: run make chaos"
mapfile -t hosts < <(seq -f 's%g' "$NODES")
declare -A injected=()
round=0 totals=

start_clients() {
	local h addresses
	addresses=$(for h in "${hosts[@]}"; do $NET addr "$h"; done | paste -sd,)
	mkfifo "$DIR"/{commands,answers}
	$NET exec cli "$BENCH" chaos --host "$addresses" --seed "$SEED" --rate "$RATE" --ballast "$BALLAST" --history "$DIR/history" \
		<"$DIR/commands" >"$DIR/answers" &
	# The pipe is open for reading too, so that a write after the end of the clients raises no SIGPIPE.
	exec {commands}<>"$DIR/commands" {answers}<"$DIR/answers"
}

# note TEXT : writes a step of a fault to the history.
note() { [[ -z ${commands:-} ]] || echo "note $*" >&"$commands"; }

# check settle|finish : asks the checker for its verdict.
check() {
	local verdict
	echo "$1" >&"$commands"
	read -r -t 120 verdict totals <&"$answers" || fail "the clients do not answer"
	expect_no_crash
	[[ $verdict == ok ]] || fail "the checker has found violations in round $round"
}

keep_evidence() {
	local to=$TARGET_DIR/chaos/seed-$SEED-$$ h
	for h in "${hosts[@]}"; do
		mkdir -p "$to/$h"
		LAB_TIMEOUT=5 ctl "$h" durable status --json >"$to/$h/status.json" 2>&1
		cp -a "$DIR/$h"/{log,etc,data} "$to/$h/" 2>/dev/null
	done
	cp "$DIR/history" "$to/"
	echo "history, logs and data: $to"
}

end_run() {
	local rc=$? kind h verdicts=([0]="no violation" [130]=interrupted)
	set +e
	((rc == 0 || rc == 77)) || keep_evidence
	kill -KILL "${pids[@]}" 2>/dev/null
	for h in "${hosts[@]}"; do umount -l "$DIR/$h/data" 2>/dev/null; done
	true # After a failure end_lab would print the logs, which are kept instead.
	end_lab
	((rc != 77)) || exit $rc
	say "$round rounds on $NODES nodes in $SECONDS s: ${verdicts[rc]:-FAILED}"
	for kind in "${kinds[@]}"; do printf '%6d %s\n' "${injected[$kind]:-0}" "$kind"; done
	echo "$totals"
	echo "repeat with: make chaos SEED=$SEED ROUNDS=$ROUNDS NODES=$NODES REPLICAS=$REPLICAS DURABILITY=$DURABILITY RATE=$RATE HOLD_MS=$HOLD_MS BALLAST=$BALLAST${FAULTS:+ FAULTS=$FAULTS}"
	exit $rc
}

lab "$NODES"
trap end_run EXIT
trap 'exit 130' INT TERM
make_cluster
start_clients
check settle

deck=()
while ((round < ROUNDS)); do
	round=$((round + 1))
	# A seed for each round keeps the later rounds the same if this one draws more or fewer numbers.
	RANDOM=$((SEED * 100003 + round * 7919))
	((${#deck[@]})) || { deck=("${kinds[@]}"); shuffle deck; }
	kind=${deck[0]} deck=("${deck[@]:1}")
	choose_victims
	injected[$kind]=$((${injected[$kind]:-0} + 1))
	echo "round $round of $ROUNDS: $kind (at $SECONDS s, ${totals%%,*})"
	note "round $round: $kind, leader ${leader:-unknown}"
	wait_ms 100 600
	"fault_$kind"
	await_health
	check settle
done
check finish
