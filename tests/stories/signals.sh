# The health signals of a node: /ready, `cluster status --json`, `cluster doctor`, alarms and metrics.

# http HOST PATH OPTION... : asks on the host itself, which may be cut off.
http() { ip netns exec "$LAB-$1" curl -sS -m 10 "${@:3}" "http://127.0.0.1:8081$2"; }

# metric HOST NAMES : prints the sum of the metrics that match the expression.
metric() { http "$1" /metrics | awk -v name="^emqx_($2)([{]|$)" '$1 ~ name {sum += $NF} END {print sum + 0}'; }

# ask HOST : reads all signals but the doctor into `signal`. It leaves out the alarms about the machine that runs the tests.
declare -A signal=()
ask() {
	local name value
	signal=()
	while read -r name value; do signal[$name]=$value; done < <(
		http "$1" '/{ready,metrics}' -w '%{url_effective} %{http_code}\n' |
			sed -nE 's|^http.*/(ready )|\1|p; s/^emqx_(sessions_replicated_|cluster_)?(no_quorum|nodes_running|alarms_active)[^ ]*/\2/p'
		{ ctl "$1" cluster status --json; ctl "$1" alarms list --json; } | jq -rs '
			"running \(.[0].running_nodes | sort | join(" "))", "stopped \(.[0].stopped_nodes | join(" "))",
			"problems \(.[0].problems // [] | map(.name) | join(" "))",
			"alarms \([.[1] | .. | .name? // empty] - ["high_cpu_usage", "high_system_memory_usage", "low_disk_space"] | join(" "))"'
	)
}

# equal NAME GOT WANTED
equal() { [[ $2 == "$3" ]] || { echo "$1: \"$2\", not \"$3\""; return 1; }; }

# signal_is NAME WANTED, signal_has NAME PATTERN, signal_lacks NAME PATTERN : examine the answers to the last `ask`.
signal_is() { equal "$1" "${signal[$1]-no answer}" "$2"; }
signal_has() { [[ ${signal[$1]-} == *$2* ]] || { echo "$1: \"${signal[$1]-no answer}\" lacks $2"; return 1; }; }
signal_lacks() { [[ ${signal[$1]-$2} != *$2* ]] || { echo "$1: ${signal[$1]-no answer}"; return 1; }; }

is_ready() { equal "/ready of $1" "$(http "$1" /ready -o /dev/null -w '%{http_code}')" 200; }
is_unready() { equal "/ready of $1" "$(http "$1" /ready -o /dev/null -w '%{http_code}')" 503; }
has_alarm() { shows "$2" ctl "$1" alarms list; }

names() { (cd "$DIR" && sed -n 's/^node\.name *= *//p' "${@/%//etc/emqx.conf}") | LC_ALL=C sort | paste -sd' '; }

# lists HOST OTHER... : succeeds if the node lists exactly the nodes of these hosts as running.
lists() { shows "{running_nodes,[$(quoted_list $(names "${@:2}"))]}" ctl "$1" cluster status; }
await_members() { local h; for h; do eventually lists "$h" $(running); done; }

# serves HOST : succeeds if the node is ready, has its quorum and sees all running nodes. Members and copies may be missing.
serves() {
	ask "$1"
	signal_is ready 200 && signal_is running "$(names "${!pids[@]}")" && signal_is nodes_running ${#pids[@]} &&
		signal_is no_quorum 0 && signal_lacks alarms sessions_no
}

# is_well HOST : succeeds if no signal of the node shows a problem.
is_well() { serves "$1" && signal_is stopped "" && signal_is alarms "" && signal_is problems "" && ctl "$1" cluster doctor; }

# is_troubled HOST ALARM : succeeds if the node has the alarm, and no other signal says that all is well.
is_troubled() {
	has_alarm "$1" "$2" && ask "$1" && signal_has problems "$2" && signal_has alarms_active '[1-9]' && ! ctl "$1" cluster doctor
}

# expect_all "HOST..." CHECK ARGUMENT... : waits until the check succeeds for each host.
expect_all() {
	local h checks=()
	for h in $1; do eventually "$2" "$h" "${@:3}" & checks+=($!); done
	for h in "${checks[@]}"; do wait "$h" || exit 1; done
	echo "ok: ${*:2} on $1"
}

expect_serving() { expect_all "$(running)" serves; }
expect_healthy() { await_health; expect_all "$(running)" is_well; }

# expect_trouble ALARM HOST...
expect_trouble() { expect_all "${*:2}" is_troubled "$1"; }
