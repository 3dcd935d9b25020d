# Runs the Rust tests for tools/test.sh in the background: with cargo-nextest, or with `cargo test` where that is not installed.

if $CARGO nextest --version >/dev/null 2>&1; then
	has_nextest=true
	rust_tests=($CARGO nextest run --locked)
	rust_options=(--color never --status-level pass --failure-output final ${JOBS:+-j "$JOBS"})
else
	has_nextest=false
	rust_tests=($CARGO test --locked)
	rust_options=(--color never)
	[[ -z ${JOBS:-} ]] || export RUST_TEST_THREADS=$JOBS
fi
rust_pid='' rust_began='' progress_pid='' rust_name='' rust_log=''
# The filters of tools/test.sh select the tier.
export SECOND_TIER=1

# select_crates [NAME...] : sets `packages` and `targets` to all tests of these folders of crates/, or of the whole workspace. The name
# `it` stands for tests/it.
select_crates() {
	local name test
	packages=(--workspace) targets=(--lib --bins --tests)
	(($#)) || return 0
	# Cargo takes the features of the libraries from the named packages. With these two they are those of the whole workspace, so
	# nothing is compiled a second time. Neither package has a library, so `--lib` builds nothing of them.
	packages=(-p flockmq -p flockmq-bench) targets=()
	for name in "${@#flockmq-}"; do
		[[ $name != it ]] || { targets+=(--test it); continue; }
		[[ -f crates/$name/Cargo.toml ]] || die "there is no crate $name; there are: it $(ls crates | xargs)"
		packages+=(-p "$(sed -n '2s/name = "\(.*\)"/\1/p' "crates/$name/Cargo.toml")")
		[[ ${targets[*]} == *--lib* ]] || targets+=(--lib)
		for test in "crates/$name"/tests/{*.rs,*/main.rs}; do
			[[ ! -f $test ]] || targets+=(--test "$(basename "${test%/main.rs}" .rs)")
		done
	done
}

# build_rust TARGET...
build_rust() { "${rust_tests[@]}" --no-run "$@"; }

# start_rust NAME LOG ARGUMENT...
start_rust() {
	rust_name=$1 rust_log=$logs/$2
	shift 2
	# A Rust test that cannot run here adds a line to this file.
	export SKIPPED_TESTS=$logs/skipped
	: >"$SKIPPED_TESTS"
	: >"$rust_log"
	setsid "${rust_tests[@]}" --no-fail-fast "${rust_options[@]}" "$@" >>"$rust_log" 2>&1 </dev/null &
	rust_pid=$! rust_began=$SECONDS
	# Failures and each 200th test appear among the results of the scripts.
	tail -n +1 -f -s 0.2 --pid "$rust_pid" "$rust_log" | sed -nuE '/^ +Summary \[/,$d
		s/^ +PASS \[[^]]*\] \( *([0-9]*[02468]00)\/([0-9]+)\).*/     \1 of \2 Rust tests have run/p
		s/^ +(FAIL|TIMEOUT|SIG[A-Z]+) \[[^]]*\] (\([^)]*\) )?/FAIL /p
		/^test result: |^test .* FAILED$/p' &
	progress_pid=$!
}

rust_runs() { [[ -n $rust_pid ]]; }

# run_rust NAME LOG ARGUMENT... : runs the tests to their end, and records the results.
run_rust() {
	start_rust "$@"
	while rust_runs; do sleep 0.2; collect_rust; done
}

# collect_rust : records the results if the tests have ended.
collect_rust() {
	local rc=0 log=$rust_log results
	rust_runs && ! kill -0 "$rust_pid" 2>/dev/null || return 0
	wait "$rust_pid" || rc=$?
	wait "$progress_pid" || true
	rust_pid=
	note_stage "$rust_name" "$rust_began"
	cat "$SKIPPED_TESTS"
	sed -E 's/^SKIP ([^ ]*): .*/SKIP\t\t\1/' "$SKIPPED_TESTS" | sort -u >>"$logs/times"
	results=$(nextest_results "$log")
	[[ -z $results ]] || echo "$results" >>"$logs/times"
	if ((rc == 0)); then
		$has_nextest || record PASS "" "$rust_name"
		echo "PASS $rust_name ($((SECONDS - rust_began)) s)"
	elif grep -q '^error: no tests to run' "$log"; then
		die "no test of this tier has such a name; \`make test-all\` has the others"
	else
		grep -q ^FAIL <<<"$results" || record FAIL "" "$rust_name"
		explain "$rust_name; the log is $log" "$(sed -nE '/^ +Summary \[/,$p; /^failures:$/,/^test result: /p' "$log" | grep . || tail -n 60 "$log")"
	fi
}

# nextest_results LOG : prints the lines for test-logs/times. A test that has skipped itself does not count as passed.
nextest_results() {
	sed -nE '/^ +Summary \[/q
		s/^ +(PASS|LEAK) \[ *([0-9.]+)s\] (\([^)]*\) )?/PASS\t\2\t/p
		s/^ +(FAIL|TIMEOUT|SIG[A-Z]+|ABORT|[A-Z]+ ?[-+] ?[A-Z]+) \[ *([0-9.]+)s\] (\([^)]*\) )?/FAIL\t\2\t/p' "$1" |
		awk -v file="$SKIPPED_TESTS" 'BEGIN {while ((getline <file) > 0) skipped[$2]} $1 == "FAIL" || !(($NF ":") in skipped)'
}

# end_rust : ends the tests, and the nodes and servers that they have started.
end_rust() {
	rust_runs || return 0
	kill -TERM -- "-$rust_pid" 2>/dev/null || true
	wait "$rust_pid" || true
	pkill -TERM -s "$rust_pid" || true
}
