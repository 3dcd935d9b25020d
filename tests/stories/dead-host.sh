#!/usr/bin/env bash
# Test: with sessions in memory a host dies. Its clients go on at other nodes, which refuse no message.
# Takes: 20 s
set -euo pipefail
: "${DURABILITY:=memory}"
. "$(dirname "$0")/lib.sh"
story 3
cluster s1 s2 s3
begin_traffic --stay

dead=$(for h in s1 s2 s3; do ! shows connected=true ctl $h clients show archive >/dev/null || echo $h; done)
read -r one other <<<"$(others "$dead")"
step "$dead dies, with the session of the archive"
clients lost "$($NET addr "$dead")"
lose "$dead"
expect_trouble partition "$one" "$other"
clients settle

step "more messages than the data lane to the dead host can hold"
clients bulk 1500
clients settle
[[ $totals == *" 0 refused"* ]] || fail "messages were refused: $totals"
expect_serving

step "the operator removes it"
says "Remove the node from cluster successfully." ctl "$one" cluster force-leave "$(name_of "$dead")"
end_traffic messages_dropped
says partition ctl "$one" alarms history
