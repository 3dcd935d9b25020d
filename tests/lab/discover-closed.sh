#!/usr/bin/env bash
# Test: nodes with a login and no cookie form a cluster by each discovery that lists them, and multicast needs an invitation.
# Takes: 90 s
set -euo pipefail
COOKIE=
. "$(dirname "$0")/lib.sh"
command -v named >/dev/null || [[ -x /usr/sbin/named ]] || skip "needs the program named"
command -v etcd >/dev/null || skip "needs the program etcd"
export DNS_DIR=$TARGET_DIR/lab/dns$$ ETCD_DIR=$TARGET_DIR/lab/etcd$$ K8S_DIR=$TARGET_DIR/lab/k8s$$ IN=svc
lab 4
trap 'rc=$?; for it in dns etcd k8s; do tests/lab/$it.sh down >/dev/null 2>&1 || true; done; set +e; (exit $rc); end_lab' EXIT
a1=$($NET addr s1) a2=$($NET addr s2) a3=$($NET addr s3) a4=$($NET addr s4)
whole=$(status emqx@{"$a1","$a2","$a3"})

# new_node HOST KEY=VALUE... : a node that is named by its address. With $password it is closed from its first start.
new_node() {
	end_node "$DIR/$1" 2>/dev/null || true
	rm -rf "${DIR:?}/$1"
	node "$1" "emqx@$($NET addr "$1")" "${@:2}"
	[[ -z $password ]] || set_key "$DIR/$1/etc/plugins/emqx_dashboard.conf" dashboard.default_user.password "$password"
}
# forms_and_replaces START KEY=VALUE... : three nodes start at once, and then one loses its disk.
forms_and_replaces() {
	local h
	for h in s1 s2 s3; do new_node $h "${@:2}"; done
	for h in s1 s2 s3; do $1 $h & done
	wait
	all_see "s1 s2 s3" "$whole"
	ctl s1 users add pump-7 secret-7
	for h in s2 s3; do until_ok 10 says pump-7 ctl $h users list; done
	kill9 s3
	rm -rf "$DIR/s3/data"/*
	$1 s3
	all_see "s1 s2 s3" "$whole"
	until_ok 10 says pump-7 ctl s3 users list
}
# waits_for_invitation KEY=VALUE... : s4 finds the cluster, which does not list it.
waits_for_invitation() {
	password= new_node s4 "$@"
	start s4
	until_ok 30 says "flockmq cluster invite emqx@$a4" ctl s4 cluster discovery
	until_ok 30 says "flockmq cluster invite emqx@$a4" ctl s4 alarms list
	all_see "s1 s2 s3" "$whole"
	says "Invite the node successfully." ctl s2 cluster invite "emqx@$a4"
	all_see "s1 s4" "$(status emqx@{"$a1","$a2","$a3","$a4"})"
	stop s4
}

password=chosen-1
echo "-- static"
by="cluster.discovery=static cluster.static.seeds=emqx@$a1,emqx@$a2,emqx@$a3"
forms_and_replaces start $by
waits_for_invitation $by

echo "-- dns; a new record counts at once"
tests/lab/dns.sh up >/dev/null
tests/lab/dns.sh set cluster.emqx.io A "$a1" "$a2" "$a3" >/dev/null
by="cluster.discovery=dns cluster.dns.name=cluster.emqx.io cluster.dns.app=emqx"
forms_and_replaces start $by
tests/lab/dns.sh add cluster.emqx.io A "$a4" >/dev/null
new_node s4 $by
start s4
all_see "s1 s4" "$(status emqx@{"$a1","$a2","$a3","$a4"})"
stop s4

echo "-- etcd; a node that has left registers again at its next start"
tests/lab/etcd.sh up single >/dev/null
forms_and_replaces start cluster.discovery=etcd "cluster.etcd.server=$(tests/lab/etcd.sh env | sed -n 's/^ETCD_SERVER=//p' | tr -d "'")"
says "Leave the cluster successfully." ctl s3 cluster leave
stop s3
start s3
all_see "s1 s2 s3" "$whole"

echo "-- k8s"
tests/lab/k8s.sh up fake >/dev/null
eval "$(tests/lab/k8s.sh env)"
tests/lab/k8s.sh set default emqx "$a1" "$a2" "$a3" >/dev/null
forms_and_replaces pod cluster.discovery=k8s "cluster.k8s.apiserver=$K8S_APISERVER" cluster.k8s.service_name=emqx \
	cluster.k8s.app_name=emqx cluster.k8s.namespace=default

echo "-- mcast, until the first user"
password=
forms_and_replaces start cluster.discovery=mcast
waits_for_invitation cluster.discovery=mcast
