#!/usr/bin/env bash
# Prints the directory of an installation of an earlier release. It builds the program only if the cache of this user lacks it.
#
# Usage: tools/released.sh [RELEASE|COMMIT]     the last release by default
#        tools/released.sh --optimised [RELEASE|COMMIT]     for measurements: without LTO and the drivers of Kafka, MongoDB and RabbitMQ
#        tools/released.sh --name [RELEASE|COMMIT]     prints only the number of the release, such as 0.6
set -euo pipefail
cd "$(dirname "$0")/.."
. tools/lib.sh

# The last release, and the one that the handshake refuses. A new release needs a row, and its stored data: tests/stored/make.sh.
releases='0.5 9fbc0aaf
0.6 ae205be7'

# compile_quick SOURCE TARGET : compiles as for the tests, and sets `program`.
compile_quick() {
	local here
	here=$(target_dir)
	# With the libraries and the profile of today, the libraries that the tests have compiled can be used again.
	cp Cargo.lock "$1/"
	sed -i '/^\[profile/,$d' "$1/Cargo.toml"
	sed -n '/^\[profile\.dev/,$p' Cargo.toml >>"$1/Cargo.toml"
	mkdir -p "$2/debug"
	if [[ -d $here/debug/build ]]; then
		cp -al "$here/debug/build" "$2/debug/"
		rm -rf "$2"/debug/build/flockmq*
		# Cargo writes over these files, so they must not be links.
		(cd "$here/debug" && find build -path 'build/flockmq*' -prune -o -path '*/fingerprint/*' -type f -exec cp -a --parents --remove-destination -t "$2/debug" {} +)
	fi
	# Naming a test selects the features that the libraries have in the tests.
	(cd "$1" && $CARGO build -q --workspace --bin emqx --test allocations $(lean_features) --features=kafka,mongo,rabbit --target-dir "$2")
	program=$2/debug/emqx
}

compile_optimised() {
	(cd "$1" && CARGO_PROFILE_RELEASE_LTO=off $CARGO build -q --release --locked --no-default-features --bin emqx --target-dir "$2")
	program=$2/release/emqx
}

# build_release COMMIT DIR
build_release() {
	local program
	work=$(target_dir)/released/$1-$kind
	trap 'rm -rf "$work"' EXIT
	rm -rf "$work" "$2.new"
	mkdir -p "$work/source" "$2.new/bin"
	# With the times of the commit, cargo would take today's crates for those of the release.
	git archive "$1" | tar -xm -C "$work/source"
	"compile_$kind" "$work/source" "$work/target"
	strip --strip-debug -o "$2.new/bin/emqx" "$program"
	ln -s emqx "$2.new/bin/emqx_ctl"
	ln -s emqx "$2.new/bin/flockmq"
	cp -R "$work/source/release/etc" "$2.new/etc"
	rm -rf "$2"
	mv "$2.new" "$2"
}

only_name=false kind=quick suffix=
case ${1:-} in
--name) only_name=true; shift ;;
--optimised) kind=optimised suffix=-optimised; shift ;;
esac
read -r name commit < <(awk -v asked="${1:-}" 'asked == "" || asked "" == $1 || index(asked, $2) == 1 {row = $0} END {print row}' <<<"$releases")
[[ -n $name ]] || die "$1 is no release; there are: ${releases//$'\n'/, }"
! $only_name || { echo "$name"; exit; }

cache=${XDG_CACHE_HOME:-$HOME/.cache}/flockmq/released/$commit$suffix
if [[ ! -x $cache/emqx/bin/emqx ]]; then
	git cat-file -e "$commit^{commit}" 2>/dev/null ||
		die "this clone lacks the commit $commit: run \`git fetch --unshallow\`, or put an installation of $name into $cache/emqx"
	mkdir -p "$cache"
	# Another clone may be building the same release.
	exec 9>"$cache/lock"
	flock 9
	if [[ ! -x $cache/emqx/bin/emqx ]]; then
		say "building release $name, once" >&2
		build_release "$commit" "$cache/emqx" >&2
	fi
fi
echo "$cache/emqx"
