#!/usr/bin/env bash
# Cargo starts each test program through this script: see .cargo/config.toml.
#
# It leaves out the tests in tests/second-tier.txt, many of which need servers. With SECOND_TIER=1 they run, and so do those whose name
# is given to `cargo test`.

# Programs and examples are not in this folder.
[[ $1 == */build/*/out/* ]] || exec "$@"

# names_a_test ARGUMENT... : succeeds if the arguments of the test harness have a filter.
names_a_test() {
	while (($#)); do
		case $1 in
		--color | --format | --logfile | --skip | --test-threads) shift ;;
		-*) ;;
		*) return 0 ;;
		esac
		shift
	done
	return 1
}

if [[ -z ${SECOND_TIER:-} ]] && ! names_a_test "${@:2}"; then
	mapfile -t skipped < <(sed -n 's/^[^#]/--skip=&/p' "${0%/*}/../../tests/second-tier.txt")
	set -- "$@" "${skipped[@]}"
fi
[[ -n ${NEXTEST_RUN_ID:-} && $* != *" --list"* ]] || exec "$@"

# Nextest has a process for each test. That gets a session of its own, as Linux shares the processors between sessions first. Otherwise
# a thread of low priority would wait for the threads of other tests. The share of a test grows with its nodes: see tests/it/node.rs.
HAS_OWN_SESSION=1 setsid sh -c '{ echo 4 >/proc/self/autogroup; } 2>/dev/null; exec "$@"' - "$@" &
test=$!
trap 'pkill -TERM -s $test; exit 143' INT TERM HUP
wait $test
