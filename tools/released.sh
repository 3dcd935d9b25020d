#!/usr/bin/env bash
# Prints the directory of an installation of an earlier release. It builds the program only if the cache of this user lacks it.
#
# Usage: tools/released.sh [RELEASE|COMMIT]     the last release by default
#        tools/released.sh --name [RELEASE|COMMIT]     prints only the number of the release, such as 0.2
set -euo pipefail
cd "$(dirname "$0")/.."
. tools/lib.sh

# A new release needs a row here, and its stored data: tests/stored/make.sh.
releases='0.1 66cae53
0.2 9598d99
0.3 173448d6
0.4 a1e04192'

# build_release COMMIT DIR
build_release() {
	local here source
	here=$(target_dir)
	work=$here/released/$1 source=$here/released/$1/source
	trap 'rm -rf "$work"' EXIT
	rm -rf "$work" "$2.new"
	mkdir -p "$source" "$work/target/debug" "$2.new/bin"
	# With the times of the commit, cargo would take today's crates for those of the release.
	git archive "$1" | tar -xm -C "$source"
	# With the libraries and the profile of today, the libraries that the tests have compiled can be used again.
	if grep -q '^name = "bindgen"' "$source/Cargo.lock"; then
		# This release has AWS-LC's libssl, which rules out today's rustls and needs CMake and libclang.
		unset CMAKE LIBCLANG_PATH
		tools/setup.sh released
	else
		cp Cargo.lock "$source/"
	fi
	sed -i '/^\[profile/,$d' "$source/Cargo.toml"
	sed -n '/^\[profile\.dev/,$p' Cargo.toml >>"$source/Cargo.toml"
	if [[ -d $here/debug/deps ]]; then
		cp -al "$here"/debug/{deps,build} "$work/target/debug/"
		# Cargo writes over these files, so they must not be links.
		cp -a "$here/debug/.fingerprint" "$work/target/debug/"
	fi
	# Naming a test selects the features that the libraries have in the tests.
	(cd "$source" && $CARGO build -q --workspace --bin emqx --test allocations --target-dir "$work/target")
	strip --strip-debug -o "$2.new/bin/emqx" "$work/target/debug/emqx"
	ln -s emqx "$2.new/bin/emqx_ctl"
	cp -R "$source/release/etc" "$2.new/etc"
	rm -rf "$2"
	mv "$2.new" "$2"
}

only_name=false
[[ ${1:-} != --name ]] || { only_name=true; shift; }
read -r name commit < <(awk -v asked="${1:-}" 'asked == "" || asked "" == $1 || index(asked, $2) == 1 {row = $0} END {print row}' <<<"$releases")
[[ -n $name ]] || die "$1 is no release; there are: ${releases//$'\n'/, }"
! $only_name || { echo "$name"; exit; }

cache=${XDG_CACHE_HOME:-$HOME/.cache}/flockmq/released/$commit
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
