#!/usr/bin/env bash
# Runs the tests. Each script under tests/ is one test: exit 0 passed, 77 skipped (its last line says why), else failed.
#
# Usage: tools/test.sh all|rust|sinks|install|containers|clients|lab|stories [NAME...]     NAME narrows the scripts: tests/lab/NAME.sh
#        JOBS=n Rust tests and SCRIPTS=n scripts run at a time.
set -euo pipefail
cd "$(dirname "$0")/.."
. tools/lib.sh
passed=0 failed=0 skipped=0 failures=()
TARGET_DIR=$(target_dir)
export TARGET_DIR
logs=$TARGET_DIR/test-logs
mkdir -p "$logs"
# The packages of the tests hold a large, unoptimised program.
export DPKG_DEB_COMPRESSOR_LEVEL=1

# run_one SCRIPT : runs a test and prints its result. Returns 0 if it passed, 77 if it was skipped.
run_one() {
	local name=${1#tests/} log rc=0 t=$SECONDS
	log=$logs/${name//\//-}.log
	timeout -k 30 "${LIMIT:-400}" "$1" >"$log" 2>&1 </dev/null || rc=$?
	case $rc in
	0) echo "PASS $name ($((SECONDS - t)) s)" ;;
	77) echo "SKIP $name: $(tail -n 1 "$log")" ;;
	*)
		((rc == 124)) && echo "took longer than ${LIMIT:-400} s" >>"$log"
		echo "FAIL $name ($((SECONDS - t)) s); repeat with: tools/test.sh ${name%%/*} $(basename "$name" .sh)"
		tail -n 60 "$log" | sed 's/^/     | /'
		# The logs of nodes may have pushed the cause out of the last lines.
		grep -A 4 '^FAILED: ' "$log" | sed 's/^/     | /' || true
		;;
	esac
	return $rc
}

# run_parallel N SCRIPT... : runs the tests, N at a time, and counts the results.
run_parallel() {
	local n=$1 f
	shift
	for f in "$@"; do
		((${#running[@]} < n)) || await_one
		run_one "$f" & running[$!]=$f
	done
	while ((${#running[@]})); do await_one; done
}

declare -A running=() # scripts by process id
await_one() {
	local pid rc=0
	wait -n -p pid "${!running[@]}" || rc=$?
	case $rc in
	0) passed=$((passed + 1)) ;;
	77) skipped=$((skipped + 1)) ;;
	*) failed=$((failed + 1)); failures+=("${running[$pid]#tests/}") ;;
	esac
	unset "running[$pid]"
}

# Background jobs do not receive Ctrl-C, so their processes are ended here. Each test then cleans up.
end() {
	local pid
	for pid in "${!running[@]}" ${building:-}; do pkill -P "$pid" || true; done
	for pid in "${!running[@]}"; do wait "$pid" || true; done
}
trap end EXIT

# tests OPTION... : runs the Rust tests with cargo-nextest, or with `cargo test` where it is not installed.
tests() {
	if cargo nextest --version >/dev/null 2>&1; then
		cargo nextest run --workspace --locked "$@"
	else
		cargo test --workspace --locked --lib --bins --tests "$@"
	fi
}

# rust OPTION... : runs the Rust tests, and counts them as one.
rust() {
	say "units and sockets"
	# A Rust test that cannot run here adds a line to this file.
	export SKIPPED_TESTS=$logs/skipped
	: >"$SKIPPED_TESTS"
	if tests --no-fail-fast ${JOBS:+-j "$JOBS"} "$@"; then passed=$((passed + 1)); else failed=$((failed + 1)); failures+=("units and sockets"); fi
	cat "$SKIPPED_TESTS"
	skipped=$((skipped + $(wc -l <"$SKIPPED_TESTS")))
}

# Builds the tests, and the program with them.
build() {
	say "building the tests"
	# `rust` reports and counts the errors.
	if tests --no-run; then export PROGRAM_IS_BUILT=1; fi
}

need_release() { [[ -n ${RELEASE_IS_NEW:-} ]] || { tools/release.sh quick >"$logs/release.log" 2>&1 || { tail -n 40 "$logs/release.log"; die "tools/release.sh quick failed"; }; RELEASE_IS_NEW=1; export PROGRAM_IS_BUILT=1; }; }

released() { tools/released.sh "$1" >"$logs/released.log" 2>&1 || tail -n 3 "$logs/released.log"; }

scripts() { # FOLDER NAME...
	local folder=$1 f n=1 all=()
	shift
	need_release
	if (($#)); then set -- "${@/#/tests/$folder/}"; set -- "${@/%/.sh}"; else set -- tests/"$folder"/*.sh; fi
	for f in "$@"; do
		# The second line of a test describes it. Scripts that are only sourced or called have no such line.
		[[ $(sed -n 2p "$f") == "# Test: "* ]] && all+=("$f")
	done
	# The earlier releases for the tests of an upgrade are built here, because a test has a time limit.
	[[ -z ${building:-} ]] || { wait "$building" || true; building=; }
	[[ $folder != install ]] || released 66cae53
	[[ ${all[*]} != *stories/upgrade.sh* && ${all[*]} != *containers/upgrade* ]] || released 9598d99
	[[ ${all[*]} != *lab/chaos* && $folder != stories && $folder != containers ]] || build_bench >"$logs/bench.log" 2>&1 || { tail -n 40 "$logs/bench.log"; die "emqx_bench does not build"; }
	# Hosts of the lab have separate networks, and their tests mostly wait, so several can run at once.
	[[ $folder == clients ]] || n=${SCRIPTS:-2}
	run_parallel $n "${all[@]}"
}

untracked() { git ls-files --others --exclude-standard 2>/dev/null || true; }

what=${1:-all}
(($#)) && shift
before=$(untracked)
case $what in
all)
	build
	# This build takes only the processor time that the tests leave.
	{ chrt --idle --pid 0 $BASHPID; released 66cae53; released 9598d99; } & building=$!
	rust
	say "ways to install"; scripts install
	say "real clients"; scripts clients
	say "several hosts"; scripts lab
	say "operator stories"; scripts stories
	;;
rust) rust ;;
sinks) rust -- --include-ignored sinks:: ;;
containers) LIMIT=${LIMIT:-1800} SCRIPTS=${SCRIPTS:-1} scripts containers "$@" ;;
install | clients | lab | stories) scripts "$what" "$@" ;;
*) die "usage: tools/test.sh all|rust|sinks|install|containers|clients|lab|stories [NAME...]" ;;
esac
if [[ $(untracked) != "$before" ]]; then
	echo "FAIL the tests left untracked files:"
	diff <(echo "$before") <(untracked) || true
	failed=$((failed + 1)); failures+=("untracked files")
fi
((failed == 0)) || printf 'failed: %s\n' "${failures[@]}"
echo "$passed passed, $failed failed, $skipped skipped"
((failed == 0))
