#!/usr/bin/env bash
# Test: the commands of docs/tutorial.md build a secured cluster of three nodes, and print what the page says.
# Takes: 25 s
set -euo pipefail
. "$(dirname "$0")/lib.sh"
page=$PWD/docs/tutorial.md NET=$PWD/$NET
lab 3
mkdir -p "$DIR"/{s1,s2,s3,cli/_rel/emqx}
cp -R "$INSTALLATION"/{bin,etc} "$DIR/cli/_rel/emqx"
# A failed test prints the log files that it finds here.
for h in s1 s2 s3; do ln -s emqx/log "$DIR/$h/log"; done

# These functions replace the programs of the workstation. The home directory on a host is $DIR/HOST.
ssh() { on "${1%%.*}" bash -c "${*:2}"; }
scp() { local to=${*: -1}; cp "${@:1:$#-1}" "$DIR/${to%%.*}/${to#*:}"; }
workstation() { LAB_TIMEOUT=60 $NET exec cli env -C "$PWD" "$@"; }
mosquitto_pub() { workstation mosquitto_pub "$@"; }
mosquitto_sub() { workstation mosquitto_sub "$@"; }

# has_output COMMAND TEXT : runs the command in this shell, so that its variables stay set.
has_output() {
	eval "$1" >"$DIR/output" 2>&1 || true
	diff <(printf %s "$2") "$DIR/output"
}
has_users() { [[ $(ssh "$1" emqx/bin/emqx_ctl users list | xargs) == "monitor pump-7" ]]; }
is_ready() { on "$1" curl -fsS http://127.0.0.1:8081/ready; }
is_whole() { [[ $(ssh "$1" emqx/bin/emqx_ctl cluster status) == "$(status emqx@s{1,2,3}.emqx.io)" ]]; }
on_all() { local h; for h in s1 s2 s3; do until_ok 90 "$1" $h || fail "$1 does not hold on $h"; done; }

# check COMMAND TEXT
check() {
	case $1 in
	'') return ;;
	*'durable status'*) until_ok 90 has_output "$@" && on_all has_users && on_all is_ready ;;
	# A slow failover refuses the subscriber, which then reconnects as a real client does.
	mosquitto_sub*) until_ok 90 has_output "$@" ;;
	*) has_output "$@" ;;
	esac || fail "the output differs from the page: $1"
	checked=$((checked + 1))
	echo "ok: $1"
}

cd "$DIR/cli"
checked=0 language='' command='' text=''
mapfile -t lines <"$page"
for line in "${lines[@]}"; do
	case $language:$line in
	:'```'*) language=${line#'```'} command='' text='' ;;
	sh:'```') HOME=$DIR/cli eval "$text"; language='' ;;
	console:'```') check "$command" "$text"; language='' ;;
	console:'$ '*) check "$command" "$text"; command=${line#'$ '} text='' ;;
	*) text+=$line$'\n' ;;
	esac
done
((checked >= 7)) || fail "the page has only $checked commands with output"

echo "-- the killed node is back, and only encrypted ports are public"
on_all is_whole
public_ports() { on "$1" ss -Hltn | awk '$4 !~ /^127\./ {sub(/.*:/, "", $4); print $4}' | sort -nu | xargs; }
for h in s1 s2 s3; do prints "4370 8084 8883" public_ports $h; done
