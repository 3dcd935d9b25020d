#!/usr/bin/env bash
# Test: the commands of docs/tutorial.md build a secured cluster of three nodes, and print what the page says.
# Takes: 25 s
set -euo pipefail
. "$(dirname "$0")/lib.sh"
. tests/lab/workstation.sh
workstation

# has_output COMMAND TEXT : runs the command in this shell, so that its variables stay set.
has_output() {
	eval "$1" >"$DIR/output" 2>&1 || true
	diff <(printf %s "$2") "$DIR/output"
}
has_users() { [[ $(ssh "$1" emqx/bin/emqx_ctl users list | xargs) == pump-7 ]]; }
is_whole() { [[ $(ssh "$1" emqx/bin/emqx_ctl cluster status) == "$(status emqx@s{1,2,3}.emqx.io)" ]]; }
has_voters() { [[ $(ssh "$1" emqx/bin/emqx_ctl durable status) == *"Voters: emqx@s1.emqx.io, emqx@s2.emqx.io, emqx@s3.emqx.io"* ]]; }
on_all() { local h; for h in s1 s2 s3; do until_ok 90 "$1" $h || fail "$1 does not hold on $h"; done; }

# check COMMAND TEXT
check() {
	case $1 in
	# The cluster forms while a reader types.
	mosquitto_pub*) on_all has_voters && on_all has_users && on_all is_ready && has_output "$@" ;;
	# A slow failover refuses the subscriber, which then reconnects as a real client does.
	mosquitto_sub*) until_ok 90 has_output "$@" ;;
	*) has_output "$@" ;;
	esac
}

commands=$(sed -n '/^```sh/,/^```$/{/^```/!p}; /^\$ /p' docs/tutorial.md | sed 's/&&/\n/g' | wc -l)
((commands <= 10)) || fail "the tutorial has $commands commands"
run_page docs/tutorial.md 2

echo "-- an anonymous client is refused"
[[ $(mosquitto_pub -h s1.emqx.io -p 8883 --cafile plant/ca.pem -t a -m b 2>&1) == *"not authorised"* ]] || fail "it is not"

echo "-- the killed node is back, and only encrypted ports are public"
ssh s3 emqx/bin/emqx start
on_all is_whole
for h in s1 s2 s3; do prints "4370 8084 8883" public_ports $h; done
