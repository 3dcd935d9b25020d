#!/usr/bin/env bash
# Runs the tests. Each script under tests/ is one test: exit 0 passed, 77 skipped (its last line says why), else failed.
#
# Usage: tools/test.sh quick|first [NAME...]     the Rust tests of the first tier; NAME is a part of their names
#        tools/test.sh all [AREA|AREA/NAME...]     rust, servers (its second tier), install, stored, clients, lab, stories; scripts (these
#                                                  five); upgrade and containers, which run only if they are named
#        tools/test.sh all sample|groups|sinks|unsafe     runs of their own
#        tools/test.sh AREA [NAME...]     the same as `all AREA/NAME...`, such as tests/lab/NAME.sh
#        tools/test.sh renew     writes the times of the last run into the lines `# Takes:` of its scripts
#
# CRATE="a b" narrows the Rust tests to these crates, and builds only those.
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
	[[ ${queue[*]} != *tests/upgrade/* ]] || prepare "the last release" tools/released.sh
	[[ ${queue[*]} != *upgrade/old-nodes* ]] || prepare "release 0.5" tools/released.sh 0.5
	# These tests are skipped in a clone without its history.
	[[ ! ${queue[*]} =~ containers/(upgrade|groups) ]] || stage "the last release" tools/released.sh || true
	[[ ${queue[*]} != *containers/upgrade-stopped* ]] || stage "release 0.5" tools/released.sh 0.5 || true
}

untracked() { git ls-files --others --exclude-standard 2>/dev/null || true; }

# pick AREA|AREA/NAME... : selects the Rust tests, and fills the queue of scripts.
pick() {
	local it scripts=() names=() has_all_rust=false
	for it; do
		case $it in
		rust) has_all_rust=true ;;
		rust/*) names+=("${it#rust/}") ;;
		servers) names+=("${second_tier[@]}") ;;
		scripts) scripts+=(tests/{install,stored,clients,lab,stories}/*.sh) ;;
		install | stored | clients | lab | stories | upgrade | containers) scripts+=(tests/"$it"/*.sh) ;;
		sample | groups | sinks | unsafe) die "$it is a run of its own: name nothing beside it" ;;
		*) is_test "tests/$it.sh" && scripts+=("tests/$it.sh") || die "there is no area or test $it" ;;
		esac
	done
	enqueue "${scripts[@]}"
	if $has_all_rust || ((${#names[@]})); then select_crates ${CRATE:-}; fi
	$has_all_rust || filter=(-- "${names[@]}")
	# The scenarios of replicated sessions run a second time, with twelve session groups.
	if $has_all_rust && [[ ${SESSION_GROUPS:-1} == 1 && " ${CRATE:-sim} " == *[\ -]"sim "* ]]; then repeats_scenarios=true; fi
	[[ ${queue[*]} != *tests/containers/* ]] || : "${LIMIT:=1800}" "${SCRIPTS:=1}"
	# The program of `make test` serves these areas too.
	printf '%s\n' "$@" | grep -vE '^(lab|stories|upgrade)(/|$)' >/dev/null || features=($(lean_features))
}

# pick_first_tier [NAME...]
pick_first_tier() {
	local name
	export NO_SERVERS=1
	filter=(-- "$@")
	# Without nextest, a test with a harness of its own would take a separate word for the name of the one test to run.
	for name in "${second_tier[@]}"; do if $has_nextest; then filter+=(--skip "$name"); else filter+=("--skip=$name"); fi; done
}

# Prints the tests that `make test` has not run.
left_out() {
	local area
	say "left to \`make test-all\`, which needs root and installs servers, clients and a browser; ONLY= picks areas"
	echo "  rust: the tests in tests/second-tier.txt, the scenarios with twelve session groups, and the drivers for Kafka, MongoDB and RabbitMQ"
	for area in "install: packages, images and charts" "stored: all parts of the data and the answers of each release" \
		"clients: real clients and the dashboard" "lab: several hosts and network faults" "stories: procedures of the manual under traffic"; do
		echo "  $area ($(grep -l '^# Test: ' tests/"${area%%:*}"/*.sh | wc -l) scripts)"
	done
}

mapfile -t second_tier < <(grep -v '^#\|^$' tests/second-tier.txt)
# These crates start no node, and none of them depends on a crate that does.
quick_crates="mqtt cluster consensus model streams replica broker control schemas rules pipeline protocols config sim"
# The Rust tests do not run if `targets` is empty.
packages=() targets=() filter=() features=() repeats_scenarios=false
what=${1:-all}
(($#)) && shift
if [[ $what == all && $* =~ ^(sample|groups|sinks|unsafe)$ ]]; then what=$1; fi
case $what in
quick)
	select_crates ${CRATE:-$quick_crates}
	pick_first_tier "$@"
	;;
first)
	select_crates ${CRATE:-}
	pick_first_tier "$@"
	[[ -n ${CRATE:-}$* ]] || closing_note=$(left_out)
	;;
all) if (($#)); then pick "$@"; elif [[ -n ${CRATE:-} ]]; then pick rust; else pick rust scripts; fi ;;
sample)
	pick clients/{mosquitto,paho_python,dashboard_access} lab/{page,partition,discover-dns} stored/cluster stories/{rolling-restart,restore-backup} \
		rust/sinks::sql::postgresql::the_example
	;;
groups)
	export SESSION_GROUPS=12
	# A divided node takes several times the CPU. With more clusters on two cores, a commit takes longer than the clients wait.
	: "${SCRIPTS:=2}"
	pick stories lab/{chaos,disk-full-start,disk-reserve,stall,static} rust/quorum::
	;;
sinks)
	select_crates ${CRATE:-}
	filter=(-- --include-ignored sinks::)
	;;
unsafe) exec tools/unsafe.sh ;;
renew) renew_durations; exit ;;
*) if (($#)); then pick "${@/#/$what/}"; else pick "$what"; fi ;;
esac

[[ ! $what =~ ^(first|sample|quick|groups)$ ]] || features=($(lean_features))
rust_tests+=("${packages[@]}" "${features[@]}")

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
((${#targets[@]} == 0)) || run_rust "Rust tests" rust.log "${targets[@]}" "${filter[@]}"
! $repeats_scenarios || SESSION_GROUPS=12 run_rust "scenarios with SESSION_GROUPS=12" rust-divided.log --test scenarios -- quorum::
# Most scripts wait for timers, so two cores can run several. Beside the Rust tests they would starve those.
run_scripts scripts "${SCRIPTS:-6}"
[[ $(untracked) == "$before" ]] || record FAIL "" "untracked files" "$(diff <(echo "$before") <(untracked) || true)"
finish
