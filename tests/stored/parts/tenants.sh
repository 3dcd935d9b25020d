# Tenants with their limits, users, accounts, ACL rules, bans, sessions and messages. The platform uses the same client ids and topics.

# as_user NAME CMD... : the clients of the command log in as this user.
as_user() {
	local login=(-u "$1" -P "secret-of-the-$1")
	"${@:2}"
}
tenant_states() { api "$1" tenants '.data[] | "\(.name) \(.state)"' | LC_ALL=C sort; }

# add_tenant NAME USER OPTION... : adds a tenant with a user and a retained message.
add_tenant() {
	says ok ctl s1 tenants add "$1" "${@:3}"
	says ok ctl s1 users add "$2" "secret-of-the-$2" --tenant "$1"
	prints "" as_user "$2" mqtt pub s1 -r -t "kept/$2" -m "of $1"
}

# The name acme has had an earlier tenant.
write_tenants() {
	add_tenant acme former
	says "" ctl s1 tenants delete acme --yes
	comes_to "" tenant_states s1
	add_tenant acme pump --description "Acme Inc." --max-connections 50 --max-sessions 60 --max-publish-rate 700 --max-byte-rate 1MB \
		--max-retained-bytes 2KB --max-queue-messages 80 --max-queue-bytes 3MB
	prints "" as_user pump mqtt pub s1 -r -t kept/first -m "of acme"
	add_tenant resting idler
	says "" ctl s1 tenants suspend resting
	says ok ctl s1 users add collector secret-of-the-collector --platform
	says ok ctl s1 acl add _all 'firmware/#' pub deny --tenant acme
	says ok ctl s1 banned add clientid stolen --tenant acme
	says ok ctl s1 admins add acme-ops Secret-of-the-ops-1 --tenant acme --role operator
	says "" ctl s1 mgmt insert acme-billing Billing --tenant acme --role viewer
	says "" ctl s1 mgmt secret acme-billing secret-of-the-billing
}

# check_tenants HOST : changes nothing that a later call would notice.
check_tenants() {
	local taken='PUBACK (Mid: 1, RC:16)' ops=(-u acme-ops:Secret-of-the-ops-1) key=(-u acme-billing:secret-of-the-billing)
	comes_to "$(lines 'acme active' 'resting suspended')" tenant_states "$1"
	comes_to "Acme Inc. 50 60 700 1048576 2048 80 3145728" api "$1" tenants/acme '.data | [.description, (.limits |
		.max_connections, .max_sessions, .max_publish_rate, .max_byte_rate, .max_retained_bytes, .max_queue_messages, .max_queue_bytes)] | join(" ")'
	comes_to "$(printf '$tenants/%s\n' acme/kept/{first,pump} resting/kept/idler)" sorted api "$1" retainer/topics '.data[] | select(startswith("$tenants"))'
	comes_to "$(lines 'kept/first of acme' 'kept/pump of acme')" sorted as_user pump mqtt sub "$1" -t 'kept/#' -v -C 2 -W 5
	comes_to '$tenants/acme/kept/first of acme' as_user collector mqtt sub "$1" -t '$tenants/+/kept/first' -v -C 1 -W 5
	comes_to_say "Quota exceeded" as_user pump mqtt pub "$1" -r -t large -m "$(printf %3000s)"
	comes_to_say "Publish 1 failed: Not authorized" as_user pump mqtt pub "$1" -t firmware/1 -m on
	comes_to_say Banned as_user pump mqtt pub "$1" -i stolen -t plant/state -m on
	comes_to_say "$taken" mqtt pub "$1" -d -i stolen -t firmware/1 -m on
	comes_to_say "Connection error" as_user idler mqtt pub "$1" -t plant/state -m on
	comes_to pump ctl "$1" users list --tenant acme
	comes_to "acme operator" api "$1" users '.data[] | select(.username == "acme-ops") | "\(.tenant) \(.role)"'
	comes_to "acme viewer" api "$1" apps/acme-billing '.data | "\(.tenant) \(.role)"'
	comes_to_say '"who":"stolen"' on "$1" curl -sS "${ops[@]}" 127.0.0.1:18083/api/v4/banned
	comes_to_say '"who":"stolen"' on "$1" curl -sS "${key[@]}" 127.0.0.1:8081/api/v4/banned
	comes_to 403 on "$1" curl -sS -o /dev/null -w '%{http_code}' "${ops[@]}" 127.0.0.1:18083/api/v4/nodes
}

# An operator assigns a subscription that the ACL denies. The numbers of the tenant begin at 11.
write_tenant_sessions() {
	as_user pump session s1 device -t t -E
	as_user pump session s1 member -t '$share/g/t' -E
	as_user pump session s1 assigned -t none -E
	says ok ctl s1 acl add _all orders sub deny --tenant acme
	says ok ctl s1 subscriptions add assigned orders 1 --tenant acme
	seq 11 12 | as_user pump mqtt pub s1 -t t -l
	as_user pump mqtt pub s1 -t orders -m 11
}

# check_tenant_sessions HOST LAST : expects the numbers up to LAST in the queues, and empties them.
check_tenant_sessions() {
	local id next=$(($2 + 1))
	prints "" as_user pump mqtt pub "$1" -t t -m $next
	for id in device member; do
		prints "$(seq -f 't %g' 11 $next)" as_user pump session "$1" $id -t none -v -C $((next - 10)) -W 60
	done
	prints "" as_user pump mqtt pub "$1" -t orders -m 12
	prints "$(seq -f 'orders %g' 11 12)" as_user pump session "$1" assigned -t none -v -C 2 -W 60
}

write_tenant_delayed() { as_user pump mqtt pub s1 -r -t "\$delayed/$((AGE / 2))/late/own" -m due; }
check_tenant_delayed() {
	comes_to "late/own due" as_user pump mqtt sub s1 -t 'late/#' -v -C 1 -W 5
	prints "" as_user pump mqtt pub s1 -r -t late/own -n
}

# Kills s3 with a connected client, whose session is then that of a silent node (machine version 4). A deletion has to wait for s3.
write_lost_node() {
	add_tenant leaving leaver
	as_user leaver session s3 device -t t -E
	comes_to_say kept/leaver ctl s3 retainer topics
	$NET spawn cli silent mosquitto_sub -h s3.emqx.io -V 5 -u pump -P secret-of-the-pump -i silent -c -x $TEN_DAYS -q 1 -t news
	comes_to_say news ctl s3 subscriptions show silent --tenant acme
	crash_all s3
	$NET stop cli silent KILL
	comes_to false api s1 'clients/silent?_tenant=acme' '.data[].connected'
	prints "" as_user pump mqtt pub s1 -t news -m missed
	says "" ctl s1 tenants delete leaving --yes
	comes_to_say "leaving deleting" tenant_states s2
}

check_lost_node() {
	prints missed as_user pump session s2 silent -t none -C 1 -W 60
	comes_to "$(lines 'acme active' 'resting suspended')" tenant_states s3
	comes_to "$(printf '$tenants/acme/%s\n' assigned device member silent)" sorted api s3 clients '.data[].clientid | select(startswith("$tenants"))'
}

# check_tenant_export : imports the export of s1 into a new node on s4.
check_tenant_export() {
	rm -rf "$DIR/s4"
	node s4 emqx@s4.emqx.io
	start_all s4
	says "" ctl s4 data import "$DIR"/s1/data/backup/emqx-export-*.json
	check_tenants s4
	crash_all s4
}
