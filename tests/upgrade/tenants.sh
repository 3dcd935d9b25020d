#!/usr/bin/env bash
# Test: tenants and nodes of 0.4 exclude each other, and 0.4 reads no user or account of a tenant from data or an export.
# Takes: 60 s
set -euo pipefail
. "$(dirname "$0")/../lab/lib.sh"
FROM=0.4
. tests/upgrade/lib.sh
lab 3

install() { cp --remove-destination "$2/bin/emqx" "$DIR/$1/bin/"; }
# fails_with WORDS CMD...
fails_with() {
	local got
	! got=$("${@:2}" 2>&1) && [[ $got == *"$1"* ]] || fail "${*:2} does not fail with '$1': $got"
}
# knows_only_the_platform HOST
knows_only_the_platform() {
	[[ $(ctl "$1" users list) == plain ]] || fail "$1 has the users $(ctl "$1" users list)"
	fails_with "Not Found" ctl "$1" mgmt lookup acme-key
	fails_with "Not Found" ctl "$1" admins passwd acme-ops Other-secret-8
}
has_user() { [[ $(ctl "$1" users list) == *"$2"* ]]; }
has_no_tenant() { local all; all=$(ctl "$1" tenants list) && [[ -z $all ]]; }
pair=$(status emqx@s1.emqx.io emqx@s2.emqx.io)

for h in s1 s2 s3; do
	INSTALLATION=$old node $h "emqx@$h.emqx.io" mqtt.session_durability=memory cluster.autoclean=10s
	[[ $h != s1 ]] || install $h "$new"
	start $h
done
says "Join the cluster successfully." ctl s2 cluster join emqx@s1.emqx.io

echo "-- no tenant beside an old member, whether it runs or not"
fails_with "emqx@s2.emqx.io runs a release without tenants" ctl s1 tenants add acme
echo '{"version":"4.4","flockmq":{"tenant_records1":[{"key":["tenant1","all","acme"],
	"value":{"description":"","state":"active","limits":{},"created_at":1}}]}}' >"$DIR/tenant.json"
fails_with "runs a release without tenants" ctl s1 data import "$DIR/tenant.json"
stop s2
fails_with "release without tenants" ctl s1 tenants add acme
has_no_tenant s1 || fail "a refused tenant exists"

echo "-- after its upgrade"
install s2 "$new"
start s2
all_see "s1 s2" "$pair"
says ok ctl s1 tenants add acme
says ok ctl s1 admins add acme-ops Long-secret-7 --tenant acme
ctl s1 mgmt insert acme-key Key --tenant acme >/dev/null
says ok ctl s1 users add pump secret --tenant acme
says ok ctl s1 users add plain secret
until_ok 30 has_user s2 plain || fail "s2 lacks the users"
on s1 mosquitto_pub -u pump -P secret -q 1 -r -t state -m private

echo "-- an old node cannot join, and imports nothing of a tenant"
for h in s1 s2; do fails_with incompatible_version ctl s3 cluster join "emqx@$h.emqx.io"; done
ctl s1 data export --retained
grep -qF '$tenants/acme/state' "$DIR"/s1/data/backup/emqx-export*.json || fail "the export lacks the message"
ctl s3 data import "$DIR"/s1/data/backup/emqx-export*.json
knows_only_the_platform s3
[[ $(ctl s3 retainer topics) != *acme* ]] || fail "the old node has the message of a tenant"

echo "-- a downgraded member stays out, also after autoclean"
stop s2
install s2 "$old"
start s2
knows_only_the_platform s2
says ok ctl s1 users add later secret
is_alone() { [[ $(ctl s1 cluster status | grep running_nodes) != *s2.emqx.io* ]]; }
until_ok 60 is_alone || fail "the old member is back: $(ctl s1 cluster status)"
stop s2
start s2
! until_ok 3 has_user s2 later || fail "the old member gets records"

echo "-- without tenants old nodes are welcome again"
stop s2
ctl s1 tenants delete acme --yes
until_ok 30 has_no_tenant s1 || fail "the tenant stays"
says "Join the cluster successfully." ctl s3 cluster join emqx@s1.emqx.io
