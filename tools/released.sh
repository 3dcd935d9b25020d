#!/usr/bin/env bash
# Builds the program of an earlier commit, for tests of an upgrade, and prints the directory of its installation.
#
# Usage: tools/released.sh COMMIT
set -euo pipefail
cd "$(dirname "$0")/.."
. tools/lib.sh
commit=${1:?usage: tools/released.sh COMMIT}
here=$(target_dir)
to=$here/released/$commit
if [[ ! -x $to/emqx/bin/emqx ]]; then
	git cat-file -e "$commit^{commit}" 2>/dev/null || die "this clone does not have the commit $commit"
	rm -rf "$to"
	mkdir -p "$to"/{source,emqx/bin}
	# With the times of the commit, cargo would take today's crates for those of the release.
	git archive "$commit" | tar -xm -C "$to/source"
	# With the libraries and the profile of today, the libraries that the tests have compiled can be used again.
	if grep -q '^name = "bindgen"' "$to/source/Cargo.lock"; then
		# This release has AWS-LC's libssl, which rules out today's rustls and needs CMake and libclang.
		unset CMAKE LIBCLANG_PATH
		tools/setup.sh released >&2
	else
		cp Cargo.lock "$to/source/"
	fi
	sed -i '/^\[profile/,$d' "$to/source/Cargo.toml"
	sed -n '/^\[profile\.dev/,$p' Cargo.toml >>"$to/source/Cargo.toml"
	mkdir -p "$to/target/debug"
	if [[ -d $here/debug/deps ]]; then
		cp -al "$here"/debug/{deps,build} "$to/target/debug/"
		# Cargo writes over these files, so they must not be links.
		cp -a "$here/debug/.fingerprint" "$to/target/debug/"
	fi
	(cd "$to/source" && $CARGO build -q --workspace --bin emqx --target-dir "$to/target")
	strip --strip-debug -o "$to/emqx/bin/emqx" "$to/target/debug/emqx"
	ln -s emqx "$to/emqx/bin/emqx_ctl"
	cp -R "$to/source/release/etc" "$to/emqx/etc"
	rm -rf "$to/source" "$to/target"
fi
echo "$to/emqx"
