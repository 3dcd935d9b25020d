#!/usr/bin/env bash
# Test: the commands of docs/guide/migration-mosquitto.md turn a running Mosquitto into a cluster of three, and print what the page says.
# Takes: 25 s
set -euo pipefail
export LAB_DOMAIN=example.com
. "$(dirname "$0")/../lab/lib.sh"
[[ -d /etc/mosquitto && -d /var/lib/mosquitto ]] || skip "needs Debian's package mosquitto"
. tests/lab/workstation.sh
workstation
export OLD=$DIR/old
mkdir -p "$OLD"/{bin,etc/conf.d,lib}

# Only s1 has Mosquitto's files.
ssh() {
	local mounts=
	[[ $1 != s1.* ]] || mounts='mount --bind "$OLD/etc" /etc/mosquitto && mount --bind "$OLD/lib" /var/lib/mosquitto || exit;'
	on "${1%%.*}" unshare --mount env PATH="$OLD/bin:$PATH" bash -c "$mounts ${*:2}"
}

# The real systemctl would change the services of this machine.
cat >"$OLD/bin/systemctl" <<'T'
#!/bin/sh
[ "$*" = "disable --now mosquitto" ] && pid=$(cat /var/lib/mosquitto/pid) && kill "$pid" || exit 1
while grep -qs '^State:.[^Z]' "/proc/$pid/status"; do sleep 0.1; done
T
chmod +x "$OLD/bin/systemctl"
prints "$OLD/bin/systemctl" ssh s1.example.com command -v systemctl

echo "-- Mosquitto, with the owners and the layout of its package"
cat >"$OLD/etc/mosquitto.conf" <<'T'
pid_file /var/lib/mosquitto/pid
persistence true
persistence_location /var/lib/mosquitto/
log_dest file /var/lib/mosquitto/mosquitto.log
include_dir /etc/mosquitto/conf.d
T
printf '%s\n' 'listener 1883' 'password_file /etc/mosquitto/passwd' 'acl_file /etc/mosquitto/acl' >"$OLD/etc/conf.d/plant.conf"
printf '%s\n' 'user monitor' 'topic read plant/#' 'topic deny plant/+/key' 'pattern write plant/%u/#' >"$OLD/etc/acl"
mosquitto_passwd -c -b "$OLD/etc/passwd" monitor monitor-secret
mosquitto_passwd -b "$OLD/etc/passwd" pump-7 pump-secret
chown -R mosquitto "$OLD"/{etc,lib}
chmod 600 "$OLD"/etc/{passwd,acl}
ssh s1.example.com /usr/sbin/mosquitto -d -c /etc/mosquitto/mosquitto.conf
monitor=(-u monitor -P monitor-secret -q 1) pump=(-u pump-7 -P pump-secret -q 1)
until_ok 10 mosquitto_sub -h s1.example.com "${monitor[@]}" -i archive -c -t plant/+/alarm -E
mosquitto_pub -h s1.example.com "${pump[@]}" -r -t plant/pump-7/state -m on
mosquitto_pub -h s1.example.com "${pump[@]}" -t plant/pump-7/alarm -m 'too hot'

# has_output COMMAND TEXT : a line `…` stands for all that follows.
has_output() {
	local got want=${2%%…*}
	got=$(eval "$1" 2>&1 </dev/null) || [[ $1 == mosquitto_* ]] || { echo "$got"; return 1; }
	[[ $want == "$2" ]] || got=${got:0:${#want}}
	diff <(without_version "$want") <(without_version "$got")
}
without_version() { sed -E 's/FlockMQ [0-9.]+/FlockMQ VERSION/' <<<"${1%$'\n'}"; }

# check COMMAND TEXT
check() {
	case $1 in
	*'durable status'*) until_ok 90 has_output "$@" && until_ok 90 is_ready s2 && until_ok 90 is_ready s3 ;;
	*) has_output "$@" ;;
	esac
}

echo "-- the page"
run_page docs/guide/migration-mosquitto.md 7

echo "-- each node has the passwords, the ACL and the ports of Mosquitto"
mosquitto_pub -h s2.example.com "${pump[@]}" -r -t plant/pump-7/key -m secret
has_key() { ssh "$1" emqx/bin/emqx_ctl retainer topics | grep -x plant/pump-7/key; }
for h in s1 s2 s3; do
	until_ok 90 is_ready $h
	until_ok 30 has_key $h.example.com
	# The denied message would come first.
	prints "plant/pump-7/state on" mosquitto_sub -h $h.example.com "${monitor[@]}" -t plant/+/key -t plant/+/state -v -C 1
	! mosquitto_pub -h $h.example.com -t plant/pump-7/state -m off 2>/dev/null || fail "$h admits anonymous clients"
	prints "1883 4370" public_ports $h
done
