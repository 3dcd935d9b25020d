#!/usr/bin/env bash
# Shows that the checks of the simulation catch the faults in crates/sim/planted.
#
#   tools/planted.sh [NAME...]   runs these faults, or all; SEEDS=n limits the seeds of each (100)
#   tools/planted.sh --check     builds nothing: each patch has to apply, and each check has to have one
#
# A patch guards its fault with `crate::planted("NAME")`, so one build serves all. That function exists only in the patched copy of the
# sources. A patch begins with a description and these fields:
#
#   Check:   the check that has to fail
#   Seeds:   their kind, as `make sim SEED=` takes it
#   Report:  optionally a text that the failure has to contain
set -euo pipefail
cd "$(dirname "$0")/.."
. tools/lib.sh
patches=$PWD/crates/sim/planted
all=$(basename -s .patch "$patches"/*.patch)
stage=$(mktemp -d)
trap 'rm -rf "$stage"' EXIT

# field NAME FIELD
field() { sed -n "s/^$2: //p" "$patches/$1.patch"; }

# Copies the sources to the stage, and applies the patches in turn.
plant() {
	local checks check kind name
	checks=$(sed -n 's/^ *[A-Za-z]* = "\(.*\)",$/\1/p' crates/sim/src/violation.rs)
	for check in $checks; do
		grep -qx "Check: $check" "$patches"/*.patch || die "no planted fault has the check $check"
	done
	cp -R Cargo.toml Cargo.lock crates release src "$stage"
	for name in $all; do
		grep -qxF "$(field "$name" Check)" <<<"$checks" || die "$name.patch names no check"
		for kind in $(field "$name" Seeds | tr + ' ' | grep . || echo none); do
			grep -qF "(\"$kind\", " crates/sim/src/seeds.rs || die "$name.patch names no kind of seeds"
		done
		grep -qF "crate::planted(\"$name\")" "$patches/$name.patch" || die "$name.patch lacks its switch"
		git -C "$stage" apply "$patches/$name.patch" || die "$name.patch does not apply"
	done
}

# sums DIR : prints the checksum, size and name of each file.
sums() (cd "$1" && find . -type f -exec cksum {} + | sort)

# only_in SUMS OTHER_SUMS : prints the names of the files that the others lack, or have with other contents.
only_in() { comm -23 <(printf %s "$1") <(printf %s "$2") | cut -d ' ' -f 3-; }

# build DIR : updates the copy of the sources in that directory from the stage, and builds its simulation.
build() {
	local crate old new
	for crate in $(sed -n 's|^+++ b/crates/\([^/]*\)/.*|\1|p' "$patches"/*.patch | sort -u); do
		cat >>"$stage/crates/$crate/src/lib.rs" <<-'END'
			fn planted(name: &str) -> bool {
			    static FAULT: std::sync::OnceLock<String> = std::sync::OnceLock::new();
			    FAULT.get_or_init(|| std::env::var("PLANTED").unwrap_or_default()) == name
			}
		END
	done
	# The build shares the compiled libraries. Cargo tells packages apart by their paths within the workspace, so other paths keep the
	# faults out of all ordinary builds.
	mv "$stage"/crates/sim/examples/{simulate,planted}.rs
	mv "$stage"/{crates,faulty}
	sed -i 's|"crates/|"faulty/|g' "$stage/Cargo.toml"
	# Unchanged files keep their times, so that cargo skips their crates.
	mkdir -p "$1"
	old=$(sums "$1") new=$(sums "$stage")
	(cd "$1" && only_in "$old" "$new" | xargs -rd '\n' rm && find . -mindepth 1 -type d -empty -delete)
	(cd "$stage" && only_in "$new" "$old" | xargs -rd '\n' cp --parents -t "$1")
	$CARGO build --keep-going --locked --manifest-path "$1/Cargo.toml" --target-dir "$target" -p flockmq-sim --example planted ${JOBS:+-j "$JOBS"}
}

# simulate FAULT SEED : prints the outcome without the trace.
simulate() { PLANTED=$1 "$target/debug/examples/planted" --seed "$2" 2>&1 | grep -v '^  '; }

# catch NAME : looks for a seed that fails the check with the fault, and passes without it.
catch() {
	local check report kind number seed outcome others=
	check=$(field "$1" Check) report=$(field "$1" Report) kind=$(field "$1" Seeds)
	for ((number = 0; number < ${SEEDS:-100}; number++)); do
		seed=$kind:$number
		outcome=$(simulate "$1" $seed) && continue
		if [[ $outcome == *" fails $check"* && $outcome == *"$report"* ]] && simulate "" $seed >/dev/null; then
			echo "$1: caught by $check at seed $seed"
			return
		fi
		others+=" $(sed -n 's/^make sim SEED=[^ ]* fails \([a-z-]*\).*/\1/p' <<<"$outcome")"
	done
	echo "$1: NOT CAUGHT by $check in $number seeds of $kind${others:+; other failures:$others}"
	return 1
}

plant
[[ ${1:-} != --check ]] || exit 0
for name; do [[ -f $patches/$name.patch ]] || die "there is no fault $name, only:" $all; done
target=$(target_dir)
build "$target/planted"
missed=
for name in ${*:-$all}; do catch "$name" || missed+=" $name"; done
echo "To see a trace: PLANTED=NAME $target/debug/examples/planted --seed SEED"
[[ -z $missed ]] || die "not caught:$missed"
