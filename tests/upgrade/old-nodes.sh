#!/usr/bin/env bash
# Test: a node of the release before the last one is refused with advice and without a loss; its cluster upgrades when all nodes stop.
# Takes: 30 s
set -euo pipefail
. "$(dirname "$0")/../lab/lib.sh"
old=$(tools/released.sh 0.5) new=$(realpath "$INSTALLATION")
advice="Upgrade all nodes to 0.6 first"
lab 3

install() { cp --remove-destination "$2/bin/emqx" "$DIR/$1/bin/"; }
# fails_with WORDS CMD...
fails_with() {
	local got
	! got=$("${@:2}" 2>&1) && [[ $got == *"$1"* ]] || fail "${*:2} does not fail with '$1': $got"
}
# names_old HOST OLD_HOST
names_old() { [[ $(ctl "$1" alarms list) == *"node_too_old/emqx@$2.emqx.io"*"$advice"* ]]; }
has_no_alarm() { local all; all=$(ctl "$1" alarms list) && [[ $all != *node_too_old* ]]; }
checksums() { (cd "$DIR/$1/data" && find cluster.state store replica -type f -exec cksum {} + | sort); }
pair=$(status emqx@s1.emqx.io emqx@s2.emqx.io)

for h in s1 s2; do INSTALLATION=$old node $h "emqx@$h.emqx.io"; start $h; done
says "Join the cluster successfully." ctl s2 cluster join emqx@s1.emqx.io
retain s1 kept old
until_ok 30 has_retained s2 kept old || fail "s2 lacks the retained message"

echo "-- a join fails in both directions"
node s3 emqx@s3.emqx.io
start s3
retain s3 kept new
fails_with "$advice" ctl s3 cluster join emqx@s1.emqx.io
fails_with incompatible_version ctl s2 cluster join emqx@s3.emqx.io
has_retained s3 kept new && has_retained s2 kept old || fail "a refused join has wiped a node"

echo "-- the new program does not start among old members, and leaves the data as it is"
stop s2
before=$(checksums s2)
install s2 "$new"
fails_with "$advice" on s2 ./bin/emqx start
[[ $(checksums s2) == "$before" ]] || fail "the refused start has changed the data"

echo "-- all nodes stop; an old member that returns is reported until its upgrade"
stop s1
start s2
start s1
until_ok 30 names_old s2 s1 || fail "no alarm names the old member"
stop s1
install s1 "$new"
start s1
all_see "s1 s2" "$pair"
for h in s1 s2; do
	until_ok 30 has_no_alarm $h || fail "the alarm stays on $h"
	until_ok 30 has_retained $h kept old || fail "$h has lost the retained message"
done
