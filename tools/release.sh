#!/usr/bin/env bash
# Builds an installation that can be moved and copied; a copy is a second node.
#
# Usage: tools/release.sh [measure|quick|trial]
#
#   (none)    all optimisations: _rel/emqx
#   measure   nearly as fast, and compiled again in minutes after a change: _rel/measure/emqx, with emqx_bench beside it. The program
#             has no drivers for Kafka, MongoDB and RabbitMQ but those in DRIVERS=kafka,mongo,rabbit
#   quick     the profile of the tests: _rel/quick/emqx
#   trial     for `make cluster`: no optimisations and none of these drivers, also in _rel/quick/emqx
#
# Data and logs of a node, and files of etc/ that a user has changed, are never overwritten. A file of etc/ is
# updated only if it equals the copy in .etc, which is the file as the last release wrote it.
set -euo pipefail
cd "$(dirname "$0")/.."
. tools/lib.sh

features= packages=(-p flockmq) commit=
case ${1:-} in
"")
	to=_rel profile=release folder=release
	# The commit is written into the linked program. Otherwise each commit would repeat the link-time optimisation.
	! commit=$(git rev-parse --short=12 HEAD 2>/dev/null) || export FLOCKMQ_BUILD="commit ${commit//?/X}"
	;;
measure)
	to=_rel/measure profile=measure folder=measure features="$(lean_features) ${DRIVERS:+--features=$DRIVERS}"
	packages+=(-p flockmq-bench)
	export FLOCKMQ_BUILD="development build for measurements"
	;;
quick) to=_rel/quick profile=dev folder=debug ;;
trial)
	[[ -z ${PROGRAM_IS_BUILT:-} ]] || exec tools/release.sh quick
	to=_rel/quick profile=trial folder=trial features=$(lean_features)
	export CFLAGS="-O0 ${CFLAGS:-}"
	;;
*) die "usage: tools/release.sh [measure|quick|trial]" ;;
esac

# Only the libraries of the optimised builds are worth the disk of a cache.
cache() { [[ $profile != release && $profile != measure ]] || tools/cache.sh "$1" $folder; }
# The tests have built the program already.
if [[ -z ${PROGRAM_IS_BUILT:-} ]]; then
	cache restore
	$CARGO build --profile $profile --locked "${packages[@]}" $features ${JOBS:+-j "$JOBS"}
	cache save
fi
out=$to/emqx was=$to/.etc
mkdir -p $out/{bin,etc,data,log} $was

# Replaced by a rename, so that a running node keeps its old program.
# Tests and profilers read the names of functions.
names=--strip-all
[[ $profile == release ]] || names=--strip-debug
strip $names -o $out/bin/.emqx.new "$(target_dir)/$folder/emqx"
if [[ -n $commit ]]; then
	COMMIT=$commit perl -0777 -pi -e 's/$ENV{FLOCKMQ_BUILD}/commit $ENV{COMMIT}/g == 1 or die "no single place for the commit\n"' $out/bin/.emqx.new
fi
chmod 755 $out/bin/.emqx.new
mv -f $out/bin/.emqx.new $out/bin/emqx
ln -sfn emqx $out/bin/emqx_ctl
ln -sfn emqx $out/bin/flockmq
[[ $profile != measure ]] || cp --remove-destination "$(target_dir)/measure/emqx_bench" $to/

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
