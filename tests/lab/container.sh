#!/usr/bin/env bash
# Test: a node that is process 1 of a container reaps orphaned processes, and stops on SIGTERM.
# Takes: 5 s
set -euo pipefail
. "$(dirname "$0")/lib.sh"
lab 1
node s1 emqx@s1.emqx.io
on s1 unshare --pid --fork --mount-proc --kill-child ./bin/emqx foreground >"$DIR/said" 2>&1 &
container=$!
serves() { grep -q "is running now!" "$DIR/said"; }
until_ok 20 serves || fail "it does not serve: $(cat "$DIR/said")"
# The node's process id on this host; in the container it is 1.
[[ $(pid s1) == 1 ]] || fail "it is not the first process, but $(pid s1)"
first=$(for p in /proc/[0-9]*; do if [[ $(readlink "$p/exe") == "$DIR/s1/bin/emqx" ]]; then echo "${p#/proc/}"; fi; done 2>/dev/null)

# An aborted health check leaves such orphans: their parent ends before they do.
for _ in 1 2 3; do nsenter -t "$first" -p -m sh -c 'sleep 300 & sleep 300 &'; done
inherited() { [[ -n $(ps --ppid "$first" -o pid=) ]]; }
all_reaped() { local left; left=$(ps --ppid "$first" -o pid=,stat=,comm=); [[ -z $left ]] || { echo "left: $left"; return 1; }; }
inherited || fail "the node has no orphans to reap, so the test shows nothing"
kill -KILL $(ps --ppid "$first" -o pid=)
until_ok 5 all_reaped || fail "orphans that have ended are not reaped"
echo "ok: orphans are reaped"

kill -TERM "$first"
wait "$container" || fail "it ended with $?: $(tail -n 3 "$DIR/said")"
grep -q "the node has stopped" "$DIR/said" || fail "it did not end in order: $(tail -n 3 "$DIR/said")"
echo "ok: it ends in order"
