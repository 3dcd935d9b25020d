#!/usr/bin/env bash
# Test: the examples for HAProxy and nginx in docs/guide/load-balancers.md send clients only to nodes that are ready.
# Takes: 30 s
set -euo pipefail
export LAB_DOMAIN=example.com
. "$(dirname "$0")/lib.sh"
for c in haproxy nginx curl; do command -v $c >/dev/null || skip "needs the program $c"; done
lab 4

# example LANGUAGE : prints the example in this language.
example() { sed -n "/^\`\`\`$1\$/,/^\`\`\`\$/p" docs/guide/load-balancers.md | sed '1d;$d'; }

# connect HOST : publishes a message through the balancer of that host.
connect() { on cli mosquitto_pub -h "$($NET addr "$1")" -t t -q 1 -m x; }
# connect_all HOST : the same several times, so that each node would get some of the clients.
connect_all() { for _ in 1 2 3 4 5 6; do connect "$1" || return 1; done; }
connected() { ctl "$1" broker metrics | sed -n 's/^client.connected *: //p'; }
has_more() { (($(connected "$1") > $2)); }

echo "-- s2 takes connections, but has no memory for clients"
node s1 emqx@s1.example.com
node s2 emqx@s2.example.com node.max_memory=4MB
start s1
start s2
ctl s2 cluster join emqx@s1.example.com
mkdir -p "$DIR/s3" "$DIR/s4" "$DIR/cli"
example haproxy | sed 's|/run/|unix@|' >"$DIR/s3/haproxy.cfg"
{ echo "include /usr/share/nginx/modules-available/*.conf; events {}"; example nginx; } >"$DIR/s4/nginx.conf"
: >"$DIR/s4/nodes.conf"
example sh >"$DIR/s4/check.sh"
$NET spawn s3 haproxy env -C "$DIR/s3" haproxy -db -f haproxy.cfg
# nginx and the script have /etc/nginx and /run for themselves.
cat >"$DIR/s4/run.sh" <<T
mount --bind "$DIR/s4" /etc/nginx
mount -t tmpfs none /run
echo "server s1.example.com:1883 down;" >/etc/nginx/nodes.conf
nginx
exec sh /etc/nginx/check.sh
T
$NET spawn s4 nginx unshare -m bash "$DIR/s4/run.sh"
for balancer in s3 s4; do
	until_ok 10 connect_all $balancer || fail "no client gets through $balancer"
	connect_all $balancer || fail "$balancer sends clients to a node that is not ready"
done
[[ $(connected s2) == 0 ]] || fail "s2 has clients"

echo "-- s2 has memory now"
stop s2
set_key "$DIR/s2/etc/emqx.conf" node.max_memory 1GB
start s2
for balancer in s3 s4; do
	before=$(connected s2)
	gets_some() { connect_all $balancer && has_more s2 "$before"; }
	until_ok 10 gets_some || fail "$balancer sends no clients to s2"
done

echo "-- s1 is evacuated, and comes back"
ctl s1 rebalance start --evacuation --wait-health-check 600
avoids_s1() { before=$(connected s1) && connect_all "$1" && ! has_more s1 "$before"; }
for balancer in s3 s4; do until_ok 20 avoids_s1 $balancer || fail "$balancer still sends clients to the evacuated node"; done
ctl s1 rebalance stop
uses_s1() { before=$(connected s1) && connect_all "$1" && has_more s1 "$before"; }
for balancer in s3 s4; do until_ok 20 uses_s1 $balancer || fail "$balancer does not return to s1"; done

echo "-- s1 stops"
stop s1
for balancer in s3 s4; do
	until_ok 5 connect_all $balancer || fail "$balancer does not turn to s2"
	connect_all $balancer || fail "$balancer still sends clients to s1"
done
