# The nodes of a run with faults or of an operator story. They are children of the script, so that it notices when one ends by itself.

declare -A pids=() # of the nodes that should be running, by host
preload=           # the library that makes syncs fail and clocks jump

# A full queue, or an expiry after a jump of the clock, would be a loss that the guarantees allow.
LOSSLESS=(
	mqtt.session_quorum_wait=2s node.shards=2
	zone.external.max_mqueue_bytes=1GB zone.external.session_expiry_interval=365d zone.external.await_rel_timeout=365d
)

# The control socket is a file, so the command need not enter the host. That would start several more processes.
ctl() { timeout -k 5 "${LAB_TIMEOUT:-$COMMAND_LIMIT}" "$DIR/$1/bin/emqx_ctl" "${@:2}"; }

# running : prints the hosts whose nodes should be running.
running() { printf '%s\n' "${!pids[@]}" | sort | paste -sd' '; }

start_nodes() {
	local h
	note "start $*"
	for h; do
		$NET exec "$h" env -C "$DIR/$h" LD_PRELOAD="$preload" FAILING_SYNC="$DIR/$h/syncs-fail" WRONG_CLOCK="$DIR/$h/clock" \
			RUST_BACKTRACE=1 ./bin/emqx foreground >>"$DIR/$h/log/console.log" 2>&1 </dev/null &
		pids[$h]=$!
		disown
	done
	for h; do until_ok 30 ctl "$h" status || fail "$h does not start"; done
}

# signal_nodes SIGNAL HOST...
signal_nodes() {
	local signal=$1 h
	shift
	note "SIG$signal to $*"
	for h; do kill -"$signal" "${pids[$h]}" || fail "$h has ended by itself"; done
}

# end_nodes SIGNAL HOST... : sends the signal and waits for the end of the processes.
end_nodes() {
	signal_nodes "$@"
	await_end "${@:2}"
}
kill_nodes() { end_nodes KILL "$@"; }

await_end() {
	local h
	for h; do
		until_ok 30 test ! -e "/proc/${pids[$h]}" || fail "$h does not end"
		unset "pids[$h]"
	done
}

# remove_lab : ends the nodes and removes their disks and hosts. It runs without `set -e`.
remove_lab() {
	local h
	kill -KILL "${pids[@]}" 2>/dev/null
	for h in "${hosts[@]}"; do umount -l "$DIR/$h/data" 2>/dev/null; done
	true # After a failure end_lab would print the logs, which are kept instead.
	end_lab
}

expect_no_crash() {
	local h
	for h in "${!pids[@]}"; do kill -0 "${pids[$h]}" 2>/dev/null || fail "$h has ended by itself"; done
	! grep -a -m 1 -A 1 'panicked at' "$DIR"/*/log/console.log || fail "a node has panicked"
}

# join_node HOST OTHER : joins the cluster of OTHER, unless the node is a member.
join_node() {
	[[ $(ctl "$1" cluster status) != *"$(name_of "$2")"* ]] || return 0
	note "$1 joins $2"
	until_ok 30 ctl "$1" cluster join "$(name_of "$2")" || fail "$1 cannot join $2"
}

# refuse_clients HOST : rejects new MQTT connections, as a load balancer would. A node outside the cluster is another broker, and
# would give the clients new sessions.
refuse_clients() {
	on "$1" nft 'add table inet chaos; add chain inet chaos input { type filter hook input priority 0; }
		add rule inet chaos input tcp dport 1883 tcp flags == syn reject with tcp reset'
}
admit_clients() { on "$1" nft delete table inet chaos; }

await_health() {
	note "repaired"
	until_ok 60 is_healthy || { expect_no_crash; fail "the cluster does not become healthy${round:+ in round $round}"; }
}

# is_healthy : succeeds if all nodes run and follow one leader in each session group, and the voters are complete. Writes the host of
# the first leader to a file.
is_healthy() {
	local status up=($(running))
	status=$(ctl "${up[0]}" durable status --json) && echo "$status" &&
		jq -er --argjson nodes ${#up[@]} --argjson replicas "$REPLICAS" --arg durability "$DURABILITY" '
			def count(role): map(select(.role == role)) | length;
			def participants: .replica | .groups // [.];
			select(.nodes | length == $nodes and ($durability != "quorum" or (
				all(.replica | .has_quorum and .lag < 100) and (map(participants | length) | unique | length) == 1 and
				(map(participants) | transpose | all(
					(map(.generation) | unique | length) == 1 and
					count("waiting") == 0 and count("leader") == 1 and count("voter") + 1 == ([$nodes, $replicas] | min)
				))
			))) | first(.nodes[] | select(participants[0].role == "leader") | .node | split("@")[1] | split(".")[0]) // ""
		' <<<"$status" >"$DIR/leader" || { sleep 0.3; return 1; }
}
