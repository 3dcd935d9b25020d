# The faults. Each function fault_NAME begins with a healthy cluster, and repairs its fault before it returns.

all_faults() { compgen -A function fault_ | sed 's/^fault_//' | LC_ALL=C sort | xargs; }

# choose_victims : sets `order` to all hosts, `some` to the first few or all of them, and `victim` and `other` to the first two.
# The leader is moved to the front in half of the rounds.
choose_victims() {
	order=("${hosts[@]}") leader=$(<"$DIR/leader")
	shuffle order
	if coin && [[ -n $leader ]]; then
		while [[ ${order[0]} != "$leader" ]]; do order=("${order[@]:1}" "${order[0]}"); done
	fi
	victim=${order[0]} other=${order[1]:-} some=("${order[@]:0:1 + RANDOM % NODES}")
}

# hold : lets a fault last. 3.5 s include the times of an election, of the failure detector and of the wait for a quorum. After 10 s the
# leader replaces a voter.
hold() { if coin; then wait_ms 300 3500; else wait_ms 300 "$HOLD_MS"; fi; }

net() { note "net $*"; $NET "$@"; }
commas() { local IFS=,; echo "$*"; }
isolate() { net partition "$victim" "$(commas "${order[@]:1}")"; }
cut_power() { kill_nodes "$@"; drop_unsynced "$@"; }

fault_kill_one() { kill_nodes "$victim"; hold; start_nodes "$victim"; }
fault_kill_all() { kill_nodes "${order[@]}"; start_nodes "${order[@]}"; }
fault_pause() { signal_nodes STOP "${some[@]}"; hold; signal_nodes CONT "${some[@]}"; }
fault_power_cut() { cut_power "${some[@]}"; start_nodes "${some[@]}"; }

# The victim starts last, so the others must have all acknowledged messages without it.
fault_power_cut_all() {
	cut_power "${order[@]}"
	start_nodes "${order[@]:1}"
	hold
	start_nodes "$victim"
}

if ((${RACKS:-0})); then
	# The power fails in the rack of the victim.
	fault_lose_rack() {
		local h lost=()
		for h in "${hosts[@]}"; do [[ $(rack_of "$h") != "$(rack_of "$victim")" ]] || lost+=("$h"); done
		cut_power "${lost[@]}"
		hold
		start_nodes "${lost[@]}"
	}
fi

fault_rolling_restart() {
	local h
	for h in "${order[@]}"; do end_nodes TERM "$h"; start_nodes "$h"; done
}

fault_disk_full() {
	local h
	for h in "${some[@]}"; do fill_disk "$h"; done
	hold
	for h in "${some[@]}"; do free_disk "$h"; done
}

# A power cut ends half of these faults. It exposes acknowledgements that have ignored the error.
fault_fsync_errors() {
	local h down=()
	note "syncs fail on ${some[*]}"
	for h in "${some[@]}"; do touch "$DIR/$h/syncs-fail"; done
	hold
	if coin; then down=("${order[@]}"); cut_power "${down[@]}"; fi
	rm "$DIR"/*/syncs-fail
	start_nodes "${down[@]}"
}

# start_and_rejoin : starts the victim, which may have forgotten its cluster.
start_and_rejoin() {
	refuse_clients "$victim"
	start_nodes "$victim"
	join_node "$victim" "$other"
	admit_clients "$victim"
}

fault_flipped_bits() {
	kill_nodes "$victim"
	flip_bit "$victim" 'replica/*'
	while coin; do flip_bit "$victim" 'replica/*'; done
	flip_bit "$victim" 'retained/*'
	flip_bit "$victim" 'store/*.jnl'
	while coin; do flip_bit "$victim" 'store/*'; done
	start_and_rejoin
}

fault_disk_loss() { kill_nodes "$victim"; new_disk "$victim"; start_and_rejoin; }

fault_force_leave() {
	kill_nodes "$victim"
	note "$other removes $victim"
	until_ok 30 ctl "$other" cluster force-leave "$(name_of "$victim")" || fail "$other cannot remove $victim"
	hold
	new_disk "$victim"
	start_and_rejoin
}

fault_leave() {
	refuse_clients "$victim"
	# Connections that are already open send their CONNECT meanwhile.
	sleep 0.3
	note "$victim leaves"
	says "Leave the cluster successfully." ctl "$victim" cluster leave >/dev/null
	hold
	join_node "$victim" "$other"
	admit_clients "$victim"
}

# Two sides. The clients reach both.
fault_partition() {
	local size=$((1 + RANDOM % (NODES / 2)))
	net partition "$(commas "${order[@]:0:size}")" "$(commas "${order[@]:size}")"
	hold
	hold
	net heal
}

# Each direction of each link may fail: this makes bridges, rings, deaf nodes and mute nodes.
fault_partition_links() {
	local from to
	net oneway "$victim" "$other"
	for from in "${hosts[@]}"; do
		for to in "${hosts[@]}"; do
			if [[ $from != "$to" ]] && ((RANDOM % 3 == 0)); then net oneway "$from" "$to"; fi
		done
	done
	hold
	net heal
}

# The victim falls behind, and is then needed for the quorum.
fault_partition_and_power_cut() {
	isolate
	hold
	cut_power "$other"
	net heal
	hold
	start_nodes "$other"
}

# The wall clocks jump by up to nine hours, and stay wrong during the following rounds.
fault_clock_jump() {
	local h seconds
	for h in "${some[@]}"; do
		seconds=$(((RANDOM - 16384) / (RANDOM % 2 ? 1 : 500)))
		note "the clock of $h is off by $seconds s"
		ln -sfn -- "$seconds" "$DIR/$h/clock"
	done
	wait_ms 300 1500
}
