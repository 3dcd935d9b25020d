#!/usr/bin/env bash
# Runs loads on FlockMQ and on the installed peers, in turn on this host. Arguments are passed to `emqx_bench compare`.
# ONLY=NAME,… selects loads, tables or pages, and PARTS=NAME,… some tables of one page. A full run leaves out the pages durable, million, routes and operations.
# ROUNDS=n repeats each load. AGAINST=DIR adds another release, and EMQX44=DIR an installation of EMQ X 4.4. ONLY=entries runs tools/bench_entries.py.
#
# BUILD=release measures the release instead of the quicker profile `measure`. ONLY=build ends when the programs are built.
set -euo pipefail
cd "$(dirname "$0")/.."
. tools/lib.sh
[[ -z ${EMQX44:-} || -f $EMQX44/releases/emqx_vars ]] || die "EMQX44=$EMQX44 is no installation of EMQ X: it lacks releases/emqx_vars"
case ${BUILD:-measure} in
measure)
	tools/release.sh measure
	ours=_rel/measure/emqx bench=_rel/measure/emqx_bench
	say "this is the quick build for measurements; BUILD=release gives the figures of the manual"
	;;
release)
	tools/release.sh
	build_release_bench
	ours=_rel/emqx bench=$(target_dir)/release/emqx_bench
	;;
*) die "BUILD is measure or release" ;;
esac
[[ ${ONLY:-} != build ]] || exit 0
if [[ ${ONLY:-} == entries ]]; then
	exec unshare --map-root-user --net sh -c 'ip link set lo up && exec tools/bench_entries.py "$@"' sh "$ours" "$@"
fi
only=${ONLY:-compare,shipped,rules,sinks,gateways,tenants,views,streams,backups,last-seen}
[[ -z ${PARTS:-} ]] || only=$only/${PARTS//,/,$only/}
[[ $only != operations && $only != *operations/upgrade* ]] || AGAINST=${AGAINST:-$(tools/released.sh --optimised)}
peers=(--peer mosquitto --peer relay ${AGAINST:+--peer "earlier=$AGAINST"} ${EMQX44:+--peer "emqx44=$EMQX44"})
for peer in flashmq nats-server; do
	if program=$(PATH=$PATH:$(target_dir)/nats/usr/sbin command -v $peer); then peers+=(--peer "$peer=$program"); else say "$peer is not installed and is left out"; fi
done
# docs/performance.md and docs/dev/benchmarks/ take their figures from this report.
exec "$bench" compare --ours "$ours" "${peers[@]}" --only "$only" ${ROUNDS:+--rounds "$ROUNDS"} ${LIMIT:+--limit "$LIMIT"} \
	--out "$(target_dir)/bench/report.md" "$@"
