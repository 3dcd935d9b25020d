#!/usr/bin/env bash
# Builds an installation that can be moved and copied; a copy is a second node.
#
# Usage: tools/release.sh [quick|trial]
# Without `quick` the program has all optimisations, and the installation is _rel/emqx. With `quick` it compiles in a fraction of
# the time and runs slower: _rel/quick/emqx is for the tests. `trial`, for `make cluster`, puts a program without optimisations and
# without the drivers for Kafka, MongoDB and RabbitMQ there. It uses the OpenSSL of the system, if there is one.
#
# Data and logs of a node, and files of etc/ that a user has changed, are never overwritten. A file of etc/ is
# updated only if it equals the copy in .etc, which is the file as the last release wrote it.
set -euo pipefail
cd "$(dirname "$0")/.."
. tools/lib.sh

features=
case ${1:-} in
"") to=_rel profile=release folder=release ;;
quick) to=_rel/quick profile=dev folder=debug ;;
trial)
	[[ -z ${PROGRAM_IS_BUILT:-} ]] || exec tools/release.sh quick
	to=_rel/quick profile=trial folder=trial features=$(lean_features)
	export CFLAGS="-O0 ${CFLAGS:-}"
	;;
*) die "usage: tools/release.sh [quick|trial]" ;;
esac
# The tests have built the program already.
[[ -n ${PROGRAM_IS_BUILT:-} ]] || $CARGO build --profile $profile --locked -p flockmq $features ${JOBS:+-j "$JOBS"}
out=$to/emqx was=$to/.etc
mkdir -p $out/{bin,etc,data,log} $was

# Replaced by a rename, so that a running node keeps its old program.
# Tests read the names of functions in backtraces.
names=--strip-all
[[ $profile == release ]] || names=--strip-debug
strip $names -o $out/bin/.emqx.new "$(target_dir)/$folder/emqx"
chmod 755 $out/bin/.emqx.new
mv -f $out/bin/.emqx.new $out/bin/emqx
ln -sfn emqx $out/bin/emqx_ctl

(cd release/etc && find . -type f) | while read -r f; do
	f=${f#./}
	mkdir -p "$(dirname "$out/etc/$f")" "$(dirname "$was/$f")"
	if [[ ! -e $out/etc/$f ]] || cmp -s "$out/etc/$f" "$was/$f"; then
		cp "release/etc/$f" "$out/etc/$f"
	elif ! cmp -s "$out/etc/$f" "release/etc/$f"; then
		echo "kept your $out/etc/$f (the release's is release/etc/$f)"
	fi
	cp "release/etc/$f" "$was/$f"
done
echo "$PWD/$out"
