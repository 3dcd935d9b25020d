#!/usr/bin/env bash
# Keeps the compiled libraries of a build outside the clone, so that a clean clone compiles only the crates of this project.
#
# Usage: tools/cache.sh restore|save debug|release|measure     the folder in cargo's target directory
#
# BUILD_CACHE names the directory of the cache; an empty one switches it off. CI_CACHE is another name for it. The cache has one archive
# for each folder.
set -euo pipefail
cd "$(dirname "$0")/.."
. tools/lib.sh
usage="usage: tools/cache.sh restore|save debug|release|measure"
folder=${2:?$usage} cache=${BUILD_CACHE-${CI_CACHE-${XDG_CACHE_HOME:-$HOME/.cache}/flockmq/libraries}} target=$(target_dir)
[[ -n $cache ]] || exit 0

# Prints all that decides how the libraries are compiled. Cargo checks each library again, so a change that is missed here only costs time.
inputs() {
	rustc -vV
	cc --version
	pkg-config --modversion openssl || true
	grep '^checksum' Cargo.lock
	sed -n '/^\[profile/,$ { /^#/!p }' Cargo.toml
}
archive=$cache/$folder-$(inputs 2>&1 | sha256sum | cut -c 1-16).tar

restore() {
	[[ -f $archive && ! -d $target/$folder ]] || return 0
	say "taking the compiled libraries from $archive"
	mkdir -p "$target"
	tar -C "$target" -xf "$archive" || { say "the cache is damaged, and is removed"; rm -rf "${target:?}/$folder" "$archive"; }
}

save() {
	[[ ! -f $archive ]] || return 0
	mkdir -p "$cache" && rm -f "$cache/$folder"-*.tar || return 1
	trap 'rm -f "$archive.$$"' EXIT
	# Each package has a folder in build/. Cargo compares the times of its files, whose fractions only this format keeps.
	tar -C "$target" --format=posix --exclude="$folder/build/flockmq*" -cf "$archive.$$" "$folder/build" && mv "$archive.$$" "$archive"
}

# A build also works without the cache.
case $1 in
restore) restore ;;
save) save || say "the compiled libraries could not be kept in $cache" ;;
*) die "$usage" ;;
esac
