# The clients and the checker: `emqx_bench chaos` on the host cli. crates/bench/src/chaos.rs lists its commands.

: "${BENCH:=$TARGET_DIR/debug/emqx_bench}"
[[ -x $BENCH ]] || die "$BENCH is missing: run make chaos or make test-all ONLY=stories"
totals=

# start_clients OPTION... : starts clients that connect to all hosts.
start_clients() {
	local h addresses
	addresses=$(for h in "${hosts[@]}"; do $NET addr "$h"; done | paste -sd,)
	rm -f "$DIR"/{commands,answers}
	mkfifo "$DIR"/{commands,answers}
	$NET exec cli "$BENCH" chaos --host "$addresses" --history "$DIR/history" "$@" <"$DIR/commands" >"$DIR/answers" &
	# The pipe is open for reading too, so that a write after the end of the clients raises no SIGPIPE.
	exec {commands}<>"$DIR/commands" {answers}<"$DIR/answers"
	((SESSION_GROUPS == 1)) || clients divided
}

# note TEXT : writes a step to the history.
note() { [[ -z ${commands:-} ]] || echo "note $*" >&"$commands"; }

# clients COMMAND... : sends a command and expects a good verdict of the checker. Sets `totals` to its counts.
clients() {
	local verdict
	echo "$*" >&"$commands"
	# The checker gives up by itself after 30 s without progress.
	patience 120
	read -r -t "$patience" verdict totals <&"$answers" || fail "the clients do not answer"
	expect_no_crash
	[[ $verdict == ok ]] || fail "the checker has found violations${round:+ in round $round}"
}

# keep_evidence DIR : copies the history, and the state, logs and data of each node.
keep_evidence() {
	local h
	for h in "${hosts[@]}"; do
		[[ -d $DIR/$h ]] || continue
		mkdir -p "$1/$h"
		LAB_TIMEOUT=5 ctl "$h" durable status --json >"$1/$h/status.json" 2>&1
		cp -a "$DIR/$h"/{log,etc,data} "$1/$h/" 2>/dev/null
	done
	cp "$DIR"/{history,sink.log} "$1/" 2>/dev/null
	echo "history, logs and data: $1"
}
