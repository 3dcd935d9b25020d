#!/usr/bin/env bash
# Runs `emqx_bench fleet`, in a network namespace of its own if this user may make one. docs/dev/benchmarks/fleet.md has the variables.
set -euo pipefail
cd "$(dirname "$0")/.."
. tools/lib.sh
no_emqx_variables
OLD=${OLD:-$(tools/released.sh --optimised)}
if [[ -z ${BENCH:-} ]]; then
	build_release_bench
	BENCH=$(target_dir)/release/emqx_bench
fi
# The user of PostgreSQL has to reach its directory.
data=$(mktemp -d "${DATA:-/var/tmp}/fleet.XXXXXX")
trap 'rm -rf "$data"' EXIT
chmod 755 "$data"
network=(unshare --net sh -c 'ip link set lo up && exec "$@"' -)
"${network[@]}" true 2>/dev/null || network=()
"${network[@]}" "$BENCH" fleet --old "$OLD" --new "${NEW:-_rel/emqx}" --dir "$data" --out "${OUT:-$(target_dir)/soak/fleet}" \
	${DEVICES:+--devices "$DEVICES"} ${MINUTES:+--minutes "$MINUTES"} ${INTERVAL:+--interval "$INTERVAL"} ${SETTINGS:+--set $SETTINGS}
