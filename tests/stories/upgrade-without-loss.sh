#!/usr/bin/env bash
# Test: the script of docs/guide/upgrade-without-loss.md, behind HAProxy with 300 clients, with `memory` and with `quorum`.
# Takes: 50 s
set -euo pipefail
. "$(dirname "$0")/lib.sh"
for c in haproxy socat; do command -v $c >/dev/null || skip "needs the program $c"; done
# On a busy machine a stop or a reconnect may take long.
story 3 node.stop_timeout=120s node.stop_will_delay=120s
mkdir -p "$DIR/cli"

# example PAGE LANGUAGE : prints the example of a guide, with the domain of the lab. The socket of HAProxy is in the working directory.
example() {
	sed -n "/^\`\`\`$2\$/,/^\`\`\`\$/p" "docs/guide/$1.md" |
		sed '1d;$d;s|/run/haproxy|./haproxy|;s|socket \./|socket unix@|;s/example\.com/emqx.io/'
}
{ example load-balancers haproxy; echo "    server s3 s3.emqx.io:1883"; } >"$DIR/cli/haproxy.cfg"
$NET spawn cli haproxy env -C "$DIR/cli" haproxy -db -f haproxy.cfg
all_are_up() { [[ $(env -C "$DIR/cli" socat -t 10 stdio ./haproxy.sock <<<"show stat" | grep -c L7OK) == 3 ]]; }

# ssh HOST COMMAND : runs a command of the script on a host of the lab.
project=$PWD new=$(realpath "$INSTALLATION")
ssh() (
	local h=${1%%.*} command=${*:2}
	command=${command//\/opt\/new/$new}
	cd "$project"
	on "$h" sh -c "${command//\/opt\/emqx/.}"
)

for DURABILITY in memory quorum; do
	step "with $DURABILITY"
	settings+=(mqtt.session_durability=$DURABILITY)
	cluster s1 s2 s3
	expect_healthy
	eventually all_are_up
	counts=$DIR/$DURABILITY.counts
	# The clients run until the script has ended.
	{
		exec {input}>&1 >&2
		until_ok 120 slowly grep -q ready "$counts" || fail "the clients do not connect"
		script=$(example upgrade-without-loss sh)
		(cd "$DIR/cli"; eval "$script") {input}>&-
	} | $NET exec cli "$BENCH" devices --host 127.0.0.1 --count 300 --patience 120 | tee "$counts"
	for h in s1 s2 s3; do pids[$h]=$(pid $h); done

	tail -n 1 "$counts" | jq -e '.wills == 0 and .reconnects >= 300' || fail "a will was published, or clients have not moved"
	# With `quorum`, a slow election makes an upgraded node unready for a moment, and HAProxy then uses the others.
	[[ $DURABILITY == quorum ]] || tail -n 1 "$counts" | jq -e '.reconnects_max == 2' || fail "a client has reconnected too often"
	expect_healthy
	for h in s1 s2 s3; do kill9 $h; done
done
