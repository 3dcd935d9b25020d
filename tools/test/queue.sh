# The queue of the scripts of tools/test.sh. The longest ones start first, so that none runs alone at the end.

queue=()
declare -A running=() started=() # scripts and their start times, by process id

# is_test FILE : the second line of a test describes it. Scripts that are only sourced or called have no such line.
is_test() { [[ -f $1 && $(sed -n 2p "$1") == "# Test: "* ]]; }

# takes SCRIPT : prints its usual duration in seconds, from its third line.
takes() { sed -n '3s/^# Takes: \([0-9][0-9]*\) s$/\1/p' "$1" | grep . || echo 60; }

# enqueue FILE... : fills the queue with the tests among these files.
enqueue() {
	local f
	mapfile -t queue < <(for f; do ! is_test "$f" || echo "$(takes "$f") $f"; done | sort -k 1,1nr -k 2 -u | cut -d ' ' -f 2-)
}

# runs_alone SCRIPT : succeeds if the script always has twelve session groups, or a line `# Alone:` with another reason. Its nodes take
# more than one core. With the share of an ordinary script their commits would take longer than the clients wait.
runs_alone() { grep -qE '^SESSION_GROUPS=12( |$)|^# Alone: ' "$1"; }

# run_lone_scripts : takes those scripts out of the queue, and runs them one at a time.
run_lone_scripts() {
	local script all=("${queue[@]}") others=()
	queue=()
	for script in "${all[@]}"; do if runs_alone "$script"; then queue+=("$script"); else others+=("$script"); fi; done
	run_scripts "scripts that run alone" 1
	queue=("${others[@]}")
}

# listens SCRIPT : succeeds if the script opens ports of this host. The others make hosts of their own.
listens() { [[ $1 == tests/clients/* || $1 == tests/install/release.sh ]]; }

# A network namespace keeps such scripts apart from each other. From there BROKERS would be out of reach.
own_network=(unshare --net sh -c 'ip link set lo up && exec "$0"')
[[ -z ${BROKERS:-} ]] && "${own_network[@]}" true 2>/dev/null || own_network=()

# may_start SCRIPT : without namespaces, the scripts that open ports run one at a time.
may_start() {
	local other
	((${#own_network[@]} == 0)) && listens "$1" || return 0
	for other in "${running[@]}"; do ! listens "$other" || return 1; done
}

log_of() { local name=${1#tests/}; echo "$logs/${name//\//-}.log"; }

# limit_of SCRIPT : the limit only has to end a test that hangs, so it leaves room for a busy machine.
limit_of() { echo "${LIMIT:-$((900 + 6 * $(takes "$1")))}"; }

start_script() {
	local network=() limit log
	limit=$(limit_of "$1") log=$(log_of "$1")
	! listens "$1" || network=("${own_network[@]}")
	# The session finds the processes that a script leaves behind.
	setsid timeout -k 60 "$limit" "${network[@]}" "$1" >"$log" 2>&1 </dev/null &
	running[$!]=$1 started[$!]=$SECONDS
}

# collect_script PID : prints and records the result of a script that has ended.
collect_script() {
	local script=${running[$1]} took=$((SECONDS - started[$1])) rc=0 name log
	name=${script#tests/} log=$(log_of "$script")
	wait "$1" || rc=$?
	pkill -TERM -s "$1" || true
	unset "running[$1]"
	case $rc in
	0) record PASS "$took" "$name"; echo "PASS $name ($took s)" ;;
	77) record SKIP "$took" "$name"; echo "SKIP $name: $(tail -n 1 "$log")" ;;
	*)
		((took < $(limit_of "$script"))) || echo "FAILED: it took longer than $(limit_of "$script") s" >>"$log"
		echo "FAIL $name ($took s); the log is $log"
		record FAIL "$took" "$name" "$(
			tail -n 60 "$log"
			# The logs of nodes may have pushed the cause out of the last lines.
			head -n -60 "$log" | grep -a -A 4 '^FAILED: ' || true
			echo "exit status $rc; repeat with: ${FROM:+FROM=$FROM }tools/test.sh ${name%%/*} $(basename "$name" .sh)"
		)"
		;;
	esac
}

scripts_remain() { ((${#queue[@]} + ${#running[@]})); }

# start_scripts N : collects the scripts that have ended, and starts others until N run.
start_scripts() {
	local pid i
	for pid in "${!running[@]}"; do kill -0 "$pid" 2>/dev/null || collect_script "$pid"; done
	for i in "${!queue[@]}"; do
		((${#running[@]} < $1)) || break
		may_start "${queue[i]}" || continue
		start_script "${queue[i]}"
		unset "queue[i]"
	done
}

# run_scripts STAGE N : empties the queue with N scripts at a time, and records the time that this has taken.
run_scripts() {
	local began=$SECONDS
	scripts_remain || return 0
	while scripts_remain; do start_scripts "$2"; sleep 0.2; done
	note_stage "$1" "$began"
}

# end_scripts : ends the running scripts, and waits until they have cleaned up.
end_scripts() {
	local pid
	((${#running[@]})) || return 0
	say "ending ${running[*]}" || true
	for pid in "${!running[@]}"; do kill -TERM "$pid" 2>/dev/null || true; done
	for pid in "${!running[@]}"; do
		wait "$pid" || true
		pkill -TERM -s "$pid" || true
	done
}
