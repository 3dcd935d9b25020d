# Collects the results of tools/test.sh, and reports them. The file test-logs/times has a line for each: verdict, seconds and name.

causes=()

# With KEEP_RESULTS the report also counts the previous run.
begin_results() { [[ -n ${KEEP_RESULTS:-} ]] || : >"$logs/times"; }

# record PASS|SKIP|FAIL SECONDS NAME [CAUSE] : SECONDS is empty for a result that is no single test.
record() {
	printf '%s\t%s\t%s\n' "$1" "$2" "$3" >>"$logs/times"
	[[ -z ${4:-} ]] || explain "$3" "$4"
}

# explain NAME CAUSE : keeps the cause of a failure for the end of the output.
explain() { causes+=("== FAILED: $1"$'\n'"$(sed 's/^/  | /' <<<"$2")"); }

count() { grep -c "^$1" "$logs/times" || true; }

# finish : prints the report and exits. .ci/run repeats its last lines from test-logs/result.
finish() {
	say "the slowest tests (seconds)"
	awk -F '\t' '$2 != "" {printf "%7.1f  %s\n", $2, $3}' "$logs/times" | LC_ALL=C sort -rn | sed -n 1,20p
	print_stages "stages of the tests"
	((${#causes[@]} == 0)) || printf '%s\n' "${causes[@]}"
	[[ -z ${closing_note:-} ]] || echo "$closing_note"
	{
		awk -F '\t' '$1 == "FAIL" {print $3}' "$logs/times" | while read -r name; do
			echo "failed: $name"
			grep -ahs -m 2 '^FAILED: ' "$(log_of "$name")" | sed 's/^/  | /' || true
		done
		echo "$(count PASS) passed, $(count FAIL) failed, $(count SKIP) skipped"
	} | tee "$logs/result"
	exit $(($(count FAIL) > 0))
}

# renew_durations : gives each script that has passed in the last run its time, rounded up to 5 s.
renew_durations() {
	local took name renewed=0
	[[ -s $logs/times ]] || die "there are no times yet: make test-all"
	while read -r took name; do
		is_test "tests/$name" || continue
		sed -i -e '3{/^# Takes: /d}' -e "2a # Takes: $((took / 5 * 5 + 5)) s" "tests/$name"
		renewed=$((renewed + 1))
	done < <(awk -F '\t' '$1 == "PASS" && $3 ~ /\.sh$/ {print $2, $3}' "$logs/times")
	say "$renewed scripts have the times of the last run"
}
