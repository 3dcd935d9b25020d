#!/usr/bin/env bash
# Runs the same loads on FlockMQ, on Debian's mosquitto and, if it is installed, on FlashMQ, in turn on this host. Arguments are
# passed to `emqx_bench compare`. ONLY=durable runs `emqx_bench durable` instead, also with NATS if it is installed. ONLY=shipped, ONLY=rules,
# ONLY=gateways, ONLY=tenants, ONLY=views, ONLY=streams and ONLY=sinks run the commands of these names, which a full run includes. It does not include ONLY=operations
# and ONLY=entries (tools/bench_entries.py).
# ONLY=compare runs all loads and nothing else, and ONLY=NAME,… some loads. ROUNDS=n repeats each. EMQX44=DIR adds an installation of EMQ X 4.4.
#
# BUILD=release measures the release instead of the quicker profile `measure`. ONLY=build ends when the programs are built.
set -euo pipefail
cd "$(dirname "$0")/.."
. tools/lib.sh
[[ -z ${EMQX44:-} || -f $EMQX44/releases/emqx_vars ]] || die "EMQX44=$EMQX44 is no installation of EMQ X: it lacks releases/emqx_vars"
case ${BUILD:-measure} in
measure)
	[[ ${ONLY:-sinks} != sinks ]] || export DRIVERS=kafka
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
if [[ ${ONLY:-} == durable ]]; then
	peers=(--peer mosquitto)
	for peer in flashmq nats-server; do
		if command -v $peer >/dev/null; then peers+=(--peer $peer); else say "$peer is not installed and is left out"; fi
	done
	exec "$bench" durable --ours "$ours" "${peers[@]}" ${PARTS:+--parts "$PARTS"} \
		${AGAINST:+--against "$AGAINST"} ${ROUNDS:+--rounds "$ROUNDS"} ${BACKLOG_MB:+--backlog "$BACKLOG_MB"} "$@"
fi
if [[ ${ONLY:-} == entries ]]; then
	exec unshare --map-root-user --net sh -c 'ip link set lo up && exec tools/bench_entries.py "$@"' sh "$ours" "$@"
fi
if [[ ${ONLY:-} == operations ]]; then
	[[ ${PARTS:-upgrade-earlier} != *upgrade-earlier* ]] || AGAINST=${AGAINST:-$(tools/released.sh --optimised)}
	exec "$bench" operations --ours "$ours" ${PARTS:+--parts "$PARTS"} ${AGAINST:+--against "$AGAINST"} "$@"
fi
if [[ ${ONLY:-shipped} == shipped ]]; then
	"$bench" shipped --ours "$ours" --peer mosquitto --peer flashmq ${AGAINST:+--against "$AGAINST"} \
		${ROUNDS:+--rounds "$ROUNDS"} ${ONLY:+${PARTS:+--parts "$PARTS"}} ${ONLY:+"$@"}
	[[ -z ${ONLY:-} ]] || exit 0
fi
for command in rules gateways; do
	[[ ${ONLY:-$command} == "$command" ]] || continue
	"$bench" "$command" --ours "$ours" ${PARTS:+--parts "$PARTS"} ${AGAINST:+--against "$AGAINST"} --rounds "${ROUNDS:-9}"
	[[ -z ${ONLY:-} ]] || exit 0
done
for command in tenants views; do
	[[ ${ONLY:-$command} == "$command" ]] || continue
	"$bench" "$command" --ours "$ours" ${ONLY:+${PARTS:+--parts "$PARTS"}} ${ROUNDS:+--rounds "$ROUNDS"}
	[[ -z ${ONLY:-} ]] || exit 0
done
if [[ ${ONLY:-streams} == streams ]]; then
	nats=$(target_dir)/nats/usr/sbin/nats-server
	"$bench" streams --ours "$ours" $([[ -x $nats ]] && echo --peer "nats-server=$nats") ${ONLY:+${PARTS:+--parts "$PARTS"}} ${ROUNDS:+--rounds "$ROUNDS"}
	[[ -z ${ONLY:-} ]] || exit 0
fi
if [[ ${ONLY:-sinks} == sinks ]]; then
	"$bench" sinks --ours "$ours" ${ONLY:+${PARTS:+--parts "$PARTS"}} ${ROUNDS:+--rounds "$ROUNDS"} \
		${BACKLOG_MB:+--backlog "$BACKLOG_MB"}
	[[ -z ${ONLY:-} ]] || exit 0
fi
[[ ${ONLY:-} != compare ]] || ONLY=
# docs/performance.md and docs/dev/benchmarks/comparison.md take their figures from this report.
exec "$bench" compare --ours "$ours" --peer mosquitto $(command -v flashmq >/dev/null && echo --peer flashmq) --peer relay ${ONLY:+--only "$ONLY"} ${ROUNDS:+--rounds "$ROUNDS"} \
	${EMQX44:+--peer "emqx44=$EMQX44"} ${LIMIT:+--limit "$LIMIT"} --out "$(target_dir)/bench/report.md" "$@"
