#!/usr/bin/env bash
# Test: after `emqx import-mosquitto`, clients get the answers that the real Mosquitto gave them. Arguments select installations.
# Takes: 30 s
set -euo pipefail
. "$(dirname "$0")/../lab/lib.sh"
command -v mosquitto_ctrl >/dev/null || skip "needs the package mosquitto"
unshare --net true 2>/dev/null || skip "needs root to make network namespaces"
compare=$PWD/tests/install/mosquitto/compare.py
trap 'rm -rf "$DIR"' EXIT
(($#)) || set -- $(python3 "$compare")

# Each installation has a network of its own, and so the usual ports. Its processes end with their namespace.
run() {
	make_node "$DIR/$1/node" emqx@127.0.0.1 node.shards=2 cluster.join_wait=1ms
	cd "$DIR/$1"
	unshare --net --pid --mount-proc --kill-child sh -c 'ip link set lo up && python3 "$@"' - "$compare" "$1" >output 2>&1 || touch failed
}
for name; do
	(($(jobs -pr | wc -l) < 3)) || wait -n
	run "$name" &
done
wait

failed=()
for name; do
	echo "-- $name"
	cat "$DIR/$name/output"
	[[ ! -e $DIR/$name/failed ]] || failed+=("$name")
done
for name in "${failed[@]}"; do tail -v -n 15 "$DIR/$name/node.log" 2>/dev/null || true; done
((${#failed[@]} == 0)) || fail "the brokers differ for: ${failed[*]}"
