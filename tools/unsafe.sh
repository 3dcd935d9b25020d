#!/usr/bin/env bash
# Runs the unit tests of each module with `unsafe` code under valgrind's memcheck. Fails on an invalid access, a use of
# uninitialised bytes, a lost block, or such a module without a test. docs/dev/reliability.md says what valgrind cannot see.
set -euo pipefail
cd "$(dirname "$0")/.."
. tools/lib.sh

# A file with `unsafe` allows that lint itself, or has it allowed by a parent module.
files=$(grep -rlE --include='*.rs' '(allow|expect)\(unsafe_code|^[^/"]*\bunsafe *(\{|\(|fn |impl\b|extern |trait )' src crates/*/src | sort)

# `--workspace` selects the same features as the other tests, so the libraries are not compiled again.
built=$($CARGO test --workspace --locked --lib --no-run --message-format json-render-diagnostics ${JOBS:+-j "$JOBS"})

failed=()
for file in $files; do
	crate=${file%%/src/*} module=${file#*/src/}
	module=${module%.rs}
	filter=${module//\//::}::tests::
	[[ $module != lib ]] || filter=tests::
	program=$(grep -F "/$crate/src/lib.rs\"" <<<"$built" | sed -n 's/.*"executable":"\([^"]*\)".*/\1/p') || true
	tests=$([[ -z $program ]] || "$program" --list | sed -n "s/^\($filter.*\): test$/\1/p")
	if [[ -z $tests ]]; then
		failed+=("$file has unsafe code and no unit test")
		continue
	fi
	say "$file"
	# Without the debugger's server, valgrind leaves no files behind if a test changes its user.
	(cd "$crate" && valgrind --quiet --error-exitcode=99 --leak-check=full --show-leak-kinds=definite --errors-for-leak-kinds=definite \
		--trace-children=yes --fair-sched=yes --vgdb=no "$program" --quiet --test-threads=1 --exact $tests) ||
		failed+=("$file fails under valgrind")
done
((${#failed[@]} == 0)) || die "$(printf '\n  %s' "${failed[@]}")"
say "valgrind finds no error in $(wc -l <<<"$files") modules"
