#!/usr/bin/env bash
# Keeps the compiled libraries of .ci/run outside the clone. The crates of this project are always compiled anew.
#
# Usage: tools/ci-cache.sh restore|save     CI_CACHE names the directory; an empty one switches the cache off
set -euo pipefail
cd "$(dirname "$0")/.."
. tools/lib.sh
cache=${CI_CACHE-${XDG_CACHE_HOME:-$HOME/.cache}/flockmq/ci} target=$(target_dir)
[[ -n $cache ]] || exit 0
archive=$cache/libraries-$({ rustc -vV; cc --version; pkg-config --modversion openssl || true; cat Cargo.lock Cargo.toml; } 2>&1 | sha256sum | cut -c 1-16).tar

case ${1:-} in
restore)
	[[ -f $archive && ! -d $target/debug ]] || exit 0
	say "taking the compiled libraries from $archive"
	mkdir -p "$target"
	tar -C "$target" -xf "$archive" || { say "the cache is damaged, and is removed"; rm -rf "$target/debug" "$archive"; }
	;;
save)
	[[ ! -f $archive ]] || exit 0
	mkdir -p "$cache"
	rm -f "$cache"/libraries-*
	trap 'rm -f "$archive.$$"' EXIT
	# The names of all files of a crate have its hash. Cargo compares their times, whose fractions only this format keeps.
	ls "$target/debug/.fingerprint" | sed -n 's/^flockmq.*-\(.*\)/*-\1*/p' |
		tar -C "$target" --format=posix --exclude-from=- -cf "$archive.$$" debug/{.fingerprint,build,deps}
	mv "$archive.$$" "$archive"
	;;
*) die "usage: tools/ci-cache.sh restore|save" ;;
esac
