#!/usr/bin/env bash
# Test: a node serves persistent sessions from a file system without a size, and opens a listener when its address comes.
# Takes: 10 s
set -euo pipefail
. "$(dirname "$0")/lib.sh"
lab 1
disk=$DIR/disk
mkdir "$disk"
mount -t tmpfs -o size=0 none "$disk" || skip "no file system can be mounted here"
trap 'rc=$?; umount -l "$disk"; set +e; (exit $rc); end_lab' EXIT
node s1 emqx@s1.emqx.io mqtt.session_durability=quorum node.data_dir="$disk/data" listener.tcp.tunnel=192.0.2.7:1885 listener.tcp.tunnel.zone=external
start s1

device() { on s1 mosquitto_sub -h "$(mqtt_host)" -i device -c -q 1 -t t "$@"; }
device -E
on s1 ip addr add 192.0.2.7/32 dev lo
until_ok 15 on s1 mosquitto_pub -h 192.0.2.7 -p 1885 -q 1 -t t -m queued || fail "the listener stays closed"
[[ $(device -C 1 -W 5) == queued ]] || fail "the message was refused"
stop s1
