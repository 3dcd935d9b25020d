#!/usr/bin/env bash
# Test: a firewall forgets idle connections between nodes and drops their packets: messages take a new connection before TCP times out.
# Takes: 10 s
set -euo pipefail
. "$(dirname "$0")/lib.sh"
lab 2
for h in s1 s2; do node $h "emqx@$h.emqx.io"; start $h; done
says "Join the cluster successfully." ctl s2 cluster join emqx@s1.emqx.io
all_see "s1 s2" "$(status emqx@s1.emqx.io emqx@s2.emqx.io)"
on s2 mosquitto_sub -h 127.0.0.1 -q 1 -t t -i listener >"$DIR/got" &
until_ok 10 routed s1 t s2

# Data lanes are idle, while the control link is used several times a second.
idle() { on s1 ss -tinOH '( dport = :4370 )' | awk '{for (n = 1; n <= NF; n++) if ($n ~ /^lastsnd:/ && substr($n, 9) > 1500) {sub(/.*:/, "", $4); print $4}}'; }
some_idle() { [[ -n $(idle) ]]; }
until_ok 10 some_idle
ports=$(idle | paste -sd,)
on s1 nft "add table inet forgets; add chain inet forgets out { type filter hook output priority 0; }; add rule inet forgets out tcp sport { $ports } drop"
echo "forgotten: $ports"

LAB_TIMEOUT=30 on s1 mosquitto_pub -h 127.0.0.1 -q 1 -t t -m one
began=$(date +%s)
has_come() { grep -q one "$DIR/got"; }
until_ok 20 has_come
echo "ok: it came after $(($(date +%s) - began)) s"
