#!/usr/bin/env bash
# Lets the real program of a release write the archives in tests/stored/RELEASE. Run it once for each release, and commit them.
#
# Usage: tests/stored/make.sh RELEASE     a release that tools/released.sh lists, such as 0.6
#        tests/stored/make.sh --next RELEASE     today's program writes the format that is new in this coming release
set -euo pipefail
. "$(dirname "$0")/lib.sh"
if [[ ${1:-} == --next ]]; then
	release=${2:?usage: tests/stored/make.sh --next RELEASE}
else
	release=$(tools/released.sh --name "${1:?usage: tests/stored/make.sh RELEASE}")
	INSTALLATION=$(tools/released.sh "$release")
fi
lab 3

# new_nodes "HOST..." KEY=VALUE...
new_nodes() {
	local h
	for h in $1; do
		rm -rf "${DIR:?}/$h"
		node "$h" "emqx@$h.emqx.io" node.shards=2 "${@:2}"
		printf '{emqx_mod_%s, true}.\n' acl_internal delayed topic_metrics >"$DIR/$h/data/loaded_modules"
	done
	[[ -z ${has_login_key:-} ]] || give_login_key $1
	start_all $1
}

for name in declared declared-divided; do
	echo "-- $name: three nodes with a stream, a queue, a schema and a set, which are killed"
	new_nodes "s1 s2 s3"
	for h in s2 s3; do says "Join the cluster successfully." ctl $h cluster join emqx@s1.emqx.io; done
	all_vote
	write_retained
	write_declared
	write_export
	if [[ $name == declared ]]; then write_checkpoint s1 s2 s3; else write_division; fi
	# These changes are only in the log after the checkpoint, or in those of the groups.
	readings 3 4
	for h in s2 s3; do comes_to_say by-hand ctl $h users list; done
	crash_all s1 s2 s3
	pack $name s1 s2 s3
done

for name in tenants tenants-divided; do
	echo "-- $name: three nodes with a login key and single sign-on; one is killed, and later the others"
	has_login_key=1 new_nodes "s1 s2 s3"
	for h in s2 s3; do says "Join the cluster successfully." ctl $h cluster join emqx@s1.emqx.io; done
	all_vote
	write_digests
	write_retained
	write_sessions
	write_tenants
	write_single_sign_on
	write_tenant_sessions
	write_export
	for h in s2 s3; do check_tenants $h; done
	write_tenant_delayed
	if [[ $name == tenants ]]; then write_checkpoint s1 s2 s3; else write_division; fi
	# These changes are only in the log after the checkpoint, or in those of the groups.
	numbers 3 4
	prints "" as_user pump mqtt pub s1 -t t -m 13
	write_lost_node
	crash_all s1 s2
	pack $name s1 s2 s3
done

echo "-- divided: three nodes that are divided with queued messages, get more, and are killed"
new_nodes "s1 s2 s3"
for h in s2 s3; do says "Join the cluster successfully." ctl $h cluster join emqx@s1.emqx.io; done
all_vote
write_retained
write_delayed
write_sessions
write_division
write_acl_lists
write_registration
write_clickhouse_record
for h in s1 s2 s3; do check_acl_lists $h; done
numbers 3 4
crash_all s1 s2 s3
pack divided s1 s2 s3
[[ $1 != --next ]] || exit 0

echo "-- cluster: three nodes with the shipped settings, which are killed"
new_nodes "s1 s2 s3"
for h in s2 s3; do says "Join the cluster successfully." ctl $h cluster join emqx@s1.emqx.io; done
check_members s1 s2 s3
write_access
write_retained
for h in s1 s2 s3; do has_access $h; comes_to two retained $h kept/second; done
all_vote
write_delayed
write_sessions
write_settings
write_rules
write_checkpoint s1 s2 s3
# These changes are only in the log after the checkpoint.
numbers 3 4
write_topic_ids
with_will connected
write_export
write_evacuation
write_history
crash_all s1 s2 s3
$NET stop cli connected KILL
pack cluster s1 s2 s3

echo "-- local: one node, which is killed"
new_nodes s1 mqtt.session_durability=local
write_retained
write_delayed
write_sessions
write_topic_ids
numbers 3 4
crash_all s1
pack local s1

echo "-- memory: one node, which is stopped, and so moves its retained messages into the store"
new_nodes s1 mqtt.session_durability=memory
write_retained
write_delayed
write_sessions
stop s1
pack memory s1

echo "-- mosquitto-unstarted, mosquitto: one node after the import, and after its first start and a kill"
rm -r "$DIR/s1"
write_mosquitto
pack mosquitto-unstarted s1
start_all s1
comes_to_say "1 replicated session with 4 messages" ctl s1 durable status
crash_all s1
pack mosquitto s1

echo "-- emqx5: one node with EMQX_COMPAT=5 after a takeover, which is killed"
rm -r "$DIR/s1"
write_emqx5
pack emqx5 s1
