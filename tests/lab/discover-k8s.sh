#!/usr/bin/env bash
# Test: discovery by a Kubernetes API server: EndpointSlices and Endpoints, watched; tokens that rotate; rights, faults, the three kinds of names.
# Takes: 60 s
set -euo pipefail
COOKIE=
. "$(dirname "$0")/lib.sh"
export K8S_DIR=$TARGET_DIR/lab/k8s$$ IN=svc
lab 3
trap 'rc=$?; tests/lab/k8s.sh down >/dev/null 2>&1 || true; set +e; (exit $rc); end_lab' EXIT
k8s() { tests/lab/k8s.sh "$@" >/dev/null; }
k8s up fake
eval "$(tests/lab/k8s.sh env)"
ip() { $NET addr "$1"; }
n1=emqx@$(ip s1) n2=emqx@$(ip s2) n3=emqx@$(ip s3)
slice() { # NAME ADDRESS... : writes an EndpointSlice of addresses that are not ready; their last number is that of the pod
	local name=$1 a list=() family=IPv4
	shift
	for a in "$@"; do
		[[ $a == *:* ]] && family=IPv6
		list+=("{\"addresses\":[\"$a\"],\"conditions\":{\"ready\":false},\"targetRef\":{\"kind\":\"Pod\",\"name\":\"pod-${a##*[.:]}\"}}")
	done
	local body="{\"metadata\":{\"name\":\"$name\",\"namespace\":\"default\",\"labels\":{\"kubernetes.io/service-name\":\"emqx\"}},\"addressType\":\"$family\",\"endpoints\":[$(IFS=,; echo "${list[*]}")]}"
	k8s curl admin "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices/$name" -X PUT -d "$body"
}
by="cluster.discovery=k8s cluster.k8s.apiserver=$K8S_APISERVER cluster.k8s.service_name=emqx cluster.k8s.app_name=emqx cluster.k8s.namespace=default"
node s1 $n1 $by
node s2 $n2 $by
node s3 $n3 $by

echo "-- no slice yet, then one, then another: the watch reports them"
pod s1
says "EndpointSlices of default/emqx" ctl s1 cluster discovery
says "the service default/emqx does not exist" ctl s1 cluster discovery
slice emqx-a "$(ip s1)" "$(ip s2)"
pod s2
prints "$(status $n1 $n2)" ctl s2 cluster status
says "EndpointSlices of default/emqx" ctl s2 cluster discovery
slice emqx-b "$(ip s3)"
named() { ctl "$1" cluster discovery | grep -qF "$2"; }
until_ok 5 named s2 "$n3"
pod s3
all_see "s1 s2 s3" "$(status $n1 $n2 $n3)"

echo "-- a service with two address families: a pod is one node"
slice emqx-six fd77::11 fd77::12 fd77::99
until_ok 10 named s2 "emqx@fd77::99"
! named s2 "fd77::11" || fail "the pod of s1 is there twice: $(ctl s2 cluster discovery)"
slice emqx-six
comes_back s3 s1 "$(status $n1 $n2 $n3)" pod

echo "-- without the right to read slices: Endpoints, with addresses that are not ready"
stop s3
rm -rf "$DIR/s3/data"/*
ctl s1 cluster force-leave $n3 >/dev/null
sed -i "s/serviceaccount:default:emqx default$/& endpoints:get,endpoints:watch/" "$K8S_DIR/tokens"
k8s set default only "$(ip s1)" "$(ip s3)!"
set_key "$DIR/s3/etc/emqx.conf" cluster.k8s.service_name only
pod s3
all_see "s1 s2 s3" "$(status $n1 $n2 $n3)"
says "Endpoints of default/only" ctl s3 cluster discovery

echo "-- an unknown token is reported; the new one is read without a restart"
cp "$K8S_SA/token" "$DIR/token"
echo nonsense >"$K8S_SA/token"
stop s3
pod s3
until_ok 15 named s3 401
cp "$DIR/token" "$K8S_SA/token"
until_ok 15 named s3 "$n1"

echo "-- an API server that answers slowly"
k8s fault delay 5000
stop s3
pod s3
until_ok 15 named s3 "$n1"

echo "-- an API server that hangs or answers nonsense: all nodes stay members"
for fault in "hang 20" garbage "status 500"; do
	k8s fault $fault
	stop s3
	pod s3
	all_see "s1 s2 s3" "$(status $n1 $n2 $n3)"
done
k8s fault off

echo "-- names of pods"
for h in s1 s2 s3; do stop $h & done
wait
k8s set default named "$(ip s1)=s1" "$(ip s2)=s2"
for h in s1 s2; do
	rm -rf "$DIR/$h"
	node $h emqx@$h.named.default.svc.cluster.local $by cluster.k8s.service_name=named cluster.k8s.address_type=hostname cluster.k8s.suffix=svc.cluster.local
	pod $h
done
until_ok 10 named s1 "'emqx@s2.named.default.svc.cluster.local'"
