#!/usr/bin/env bash
# Runs the tests. Each script under tests/ is one test: exit 0 passed, 77 skipped (its last line says why), else failed.
#
# Usage: tools/test.sh first|sample|quick|rust|groups|sinks|scripts
#        tools/test.sh all [AREA|AREA/NAME...]     rust, servers (its second tier), install, stored, clients, lab, stories
#        tools/test.sh install|stored|clients|lab|stories|upgrade|containers [NAME...]     NAME narrows: tests/lab/NAME.sh
#        tools/test.sh renew     writes the times of the last run into the lines `# Takes:` of its scripts
#
# JOBS=n Rust tests and SCRIPTS=n scripts run at a time. LIMIT=n is the time limit of a script in seconds.
set -euo pipefail
cd "$(dirname "$0")/.."
. tools/lib.sh
for part in stages test/{results,rust,queue}; do . "tools/$part.sh"; done
TARGET_DIR=$(target_dir)
export TARGET_DIR
logs=$TARGET_DIR/test-logs
mkdir -p "$logs"

# prepare NAME CMD... : runs a stage without which no test can run.
prepare() {
	say "$1"
	stage "$@" || { record FAIL "" "$1" "see above"; finish; }
}

# Builds the programs that scripts run, with the libraries of the Rust tests.
build_programs() { build_bench --bin emqx "${features[@]}" && tools/release.sh quick >/dev/null; }

# Earlier releases are built before the tests, which have a time limit.
earlier_releases() {
	[[ $what != upgrade ]] || prepare "release ${FROM:-before this one}" tools/released.sh ${FROM:+"$FROM"}
	local release
	for release in 0.1 0.2 0.3 0.4; do
		[[ ${queue[*]} != *upgrade/old-* ]] || prepare "release $release" tools/released.sh $release
		# These tests are skipped in a clone without its history.
		[[ $release == 0.[13] || ${queue[*]} != *containers/upgrade* ]] || stage "release $release" tools/released.sh $release || true
	done
}

untracked() { git ls-files --others --exclude-standard 2>/dev/null || true; }

# pick AREA|AREA/NAME... : selects the Rust tests, and fills the queue of scripts.
pick() {
	local it scripts=()
	for it; do
		case $it in
		rust) targets=(--lib --bins --tests) filter=() repeats_scenarios=true ;;
		servers) ((${#targets[@]})) || targets=(--lib --bins --tests) filter=(-- "${second_tier[@]}") ;;
		install | stored | clients | lab | stories | upgrade | containers) scripts+=(tests/"$it"/*.sh) ;;
		*) is_test "tests/$it.sh" && scripts+=("tests/$it.sh") || die "there is no area or test $it" ;;
		esac
	done
	enqueue "${scripts[@]}"
	# The program of `make test` serves these areas too.
	printf '%s\n' "$@" | grep -vE '^(lab|stories|upgrade)(/|$)' >/dev/null || features=($(lean_features))
}

# Prints the tests that `make test` has not run.
left_out() {
	local area
	say "left to \`make test-all\`, which needs root and installs servers, clients and a browser; ONLY= picks areas"
	echo "  rust: the tests in tests/second-tier.txt, and those of the drivers for Kafka, MongoDB and RabbitMQ"
	for area in "install: packages, images and charts" "stored: all parts of the data and the answers of each release" \
		"clients: real clients and the dashboard" "lab: several hosts and network faults" "stories: procedures of the manual under traffic"; do
		echo "  $area ($(grep -l '^# Test: ' tests/"${area%%:*}"/*.sh | wc -l) scripts)"
	done
}

mapfile -t second_tier < <(grep -v '^#\|^$' tests/second-tier.txt)
# The scenarios of replicated sessions may run a second time, with twelve session groups.
repeats_scenarios=false features=()
# The Rust tests do not run if `targets` is empty.
what=${1:-all} targets=() filter=() scripts_beside_rust=${SCRIPTS:-4}
(($#)) && shift
case $what in
first)
	pick rust
	export NO_SERVERS=1
	filter=(--) closing_note=$(left_out)
	# Without nextest, a test with a harness of its own would take a separate word for the name of the one test to run.
	for name in "${second_tier[@]}"; do if $has_nextest; then filter+=(--skip "$name"); else filter+=("--skip=$name"); fi; done
	;;
sample)
	pick clients/{mosquitto,paho_python,dashboard_access} lab/{page,partition,discover-dns} stored/cluster stories/{rolling-restart,restore-backup}
	targets=(--lib --bins --tests) filter=(-- sinks::sql::postgresql::the_example)
	;;
all) if (($#)); then pick "$@"; else pick rust install stored clients lab stories; fi ;;
scripts) pick install stored clients lab stories ;;
rust) pick rust ;;
groups)
	export SESSION_GROUPS=12
	# A divided node takes several times the CPU. With more clusters on two cores, a commit takes longer than the clients wait.
	: "${SCRIPTS:=2}"
	scripts_beside_rust=0
	enqueue tests/stories/*.sh tests/lab/{chaos,disk-full-start,disk-reserve,stall,static}.sh
	targets=(--lib --bins --tests) filter=(-- quorum::)
	;;
quick) targets=(--lib --test scenarios --test seeds --test resources) ;;
sinks) targets=(--lib --bins --tests) filter=(-- --include-ignored sinks::) ;;
install | stored | clients | lab | stories | upgrade | containers)
	if (($#)); then pick "${@/#/$what/}"; else pick "$what"; fi
	[[ $what != containers ]] || : "${LIMIT:=1800}" "${SCRIPTS:=1}"
	;;
renew) renew_durations; exit ;;
*) die "usage: tools/test.sh first|sample|all|quick|rust|groups|sinks|scripts|renew, or install|stored|clients|lab|stories|upgrade|containers [NAME...]" ;;
esac

[[ ${SESSION_GROUPS:-1} == 1 ]] || repeats_scenarios=false
[[ ! $what =~ ^(first|sample|quick|groups)$ ]] || features=($(lean_features))
rust_tests+=("${features[@]}")

# A second Ctrl-C must not cut the clean-up short.
trap 'trap "" INT TERM HUP PIPE; end_rust; end_scripts' EXIT
trap 'exit 130' INT TERM HUP
before=$(untracked)
begin_results
((${#targets[@]} == 0)) || prepare "building the tests" build_rust "${targets[@]}"
if ((${#queue[@]})); then
	export PROGRAM_IS_BUILT=1
	prepare "building the programs" build_programs
	earlier_releases
fi

say "running the tests; their logs are in $logs"
run_lone_scripts
((${#targets[@]} == 0)) || start_rust "Rust tests" rust.log "${targets[@]}" "${filter[@]}"
while rust_runs || scripts_remain; do
	# Most scripts wait for timers, so two cores can run several.
	if rust_runs; then advance_queue "$scripts_beside_rust"; else advance_queue "${SCRIPTS:-6}"; fi
	sleep 0.2
	collect_rust
	if $repeats_scenarios && ! rust_runs; then
		repeats_scenarios=false
		SESSION_GROUPS=12 start_rust "scenarios with SESSION_GROUPS=12" rust-divided.log --test scenarios -- quorum::
	fi
done
[[ $(untracked) == "$before" ]] || record FAIL "" "untracked files" "$(diff <(echo "$before") <(untracked) || true)"
finish
