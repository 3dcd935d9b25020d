#!/usr/bin/env bash
# Runs the tests. Each script under tests/ is one test: exit 0 passed, 77 skipped (its last line says why), else failed.
#
# Usage: tools/test.sh all|quick|rust|groups|sinks|scripts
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
build_programs() { build_bench --bin emqx && tools/release.sh quick >/dev/null; }

# Earlier releases are built before the tests, which have a time limit.
earlier_releases() {
	[[ $what != upgrade ]] || prepare "release ${FROM:-before this one}" tools/released.sh ${FROM:+"$FROM"}
	local release
	for release in 0.1 0.2 0.3; do
		[[ ${queue[*]} != *upgrade/old-* ]] || prepare "release $release" tools/released.sh $release
		# These tests are skipped in a clone without its history.
		[[ $release == 0.1 || ${queue[*]} != *containers/upgrade* ]] || stage "release $release" tools/released.sh $release || true
	done
}

untracked() { git ls-files --others --exclude-standard 2>/dev/null || true; }

# The Rust tests do not run if `targets` is empty.
what=${1:-all} targets=() filter=() scripts_beside_rust=${SCRIPTS:-4}
(($#)) && shift
case $what in
all | scripts)
	enqueue tests/{install,stored,clients,lab,stories}/*.sh
	[[ $what == scripts ]] || targets=(--lib --bins --tests)
	;;
rust) targets=(--lib --bins --tests) ;;
groups)
	export SESSION_GROUPS=12
	# A divided node takes several times the CPU. With more clusters on two cores, a commit takes longer than the clients wait.
	: "${SCRIPTS:=2}"
	scripts_beside_rust=0
	enqueue tests/stories/*.sh tests/lab/{chaos,disk-full-start,disk-reserve,stall,static}.sh
	targets=(--lib --bins --tests) filter=(-- quorum::)
	;;
quick) targets=(--lib) ;;
sinks) targets=(--lib --bins --tests) filter=(-- --include-ignored sinks::) ;;
install | stored | clients | lab | stories | upgrade | containers)
	for name; do is_test "tests/$what/$name.sh" || die "there is no test tests/$what/$name.sh"; done
	if (($#)); then set -- "${@/#/tests/$what/}"; enqueue "${@/%/.sh}"; else enqueue tests/"$what"/*.sh; fi
	[[ $what != containers ]] || : "${LIMIT:=1800}" "${SCRIPTS:=1}"
	;;
renew) renew_durations; exit ;;
*) die "usage: tools/test.sh all|quick|rust|groups|sinks|scripts|renew, or install|stored|clients|lab|stories|upgrade|containers [NAME...]" ;;
esac

# The scenarios of replicated sessions run a second time, with twelve session groups.
repeats_scenarios=false
[[ ! $what =~ ^(all|rust)$ || ${SESSION_GROUPS:-1} != 1 ]] || repeats_scenarios=true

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
		SESSION_GROUPS=12 start_rust "scenarios with SESSION_GROUPS=12" rust-divided.log --lib -- shard::tests::quorum::
	fi
done
[[ $(untracked) == "$before" ]] || record FAIL "" "untracked files" "$(diff <(echo "$before") <(untracked) || true)"
finish
