# Persistent sessions with their queues, shared groups and wills, and the topic ids of MQTT-SN.

# session HOST ID OPTION...
session() { mqtt sub "$1" -i "$2" -c -x $TEN_DAYS "${@:3}"; }

# numbers FIRST LAST : publishes them to `t`.
numbers() { seq "$1" "$2" | mqtt pub s1 -q 2 -t t -l -D publish user-property unit bar; }

write_sessions() {
	session s1 device -q 2 -t t -D subscribe subscription-identifier 7 -E
	session s1 member -t '$share/g/t' -E
	session s1 mourner -t 'wills/#' -E
	session s1 ended -t t -E
	numbers 1 2
	# Releases before 0.7 have no --yes.
	[[ $(ctl s1 clients kick ended --yes) == ok ]] || says ok ctl s1 clients kick ended
	with_will sleeper -c -x $TEN_DAYS -D will will-delay-interval $((TEN_DAYS / 2))
	$NET stop cli sleeper KILL
	comes_to_say connected=false ctl s1 clients show sleeper
}

# with_will ID OPTION... : connects a client that stays.
with_will() {
	$NET spawn cli "$1" mosquitto_sub -h s1.emqx.io -V 5 -i "$1" -t none --will-topic "wills/$1" --will-payload gone --will-qos 1 "${@:2}"
	comes_to_say "$1 -> none" ctl s1 subscriptions show "$1"
}

# write_checkpoint HOST... : lets the Raft log grow until each node has a checkpoint, and has packed the messages that are still queued.
write_checkpoint() {
	head -c 900000 /dev/zero | tr '\0' x >"$DIR/large"
	# Only a later checkpoint may release the first file of the journal.
	for _ in 1 2 3 4 5 6; do
		session s1 bulk -t large -E
		mqtt pub s1 -t large -f "$DIR/large" --repeat 40
		[[ $(ctl s1 clients kick bulk --yes) == ok ]] || says ok ctl s1 clients kick bulk
		! TIMED=1 until_ok 10 have_packed "$@" || return 0
	done
	fail "not all nodes have packed their journal"
}
have_packed() { local h; for h; do ls "$DIR/$h"/data/replica/{checkpoint,packed}-* || return 1; done; }

# has_groups HOST : succeeds if the host sees twelve groups, each with a quorum and three voters.
has_groups() {
	ctl "$1" durable status --json | jq -e '[.nodes[].replica.groups[] | select(.has_quorum and (.voters | length) == 3)] | length == 36'
}

write_division() {
	says "" ctl s1 durable divide --yes
	until_ok 60 has_groups s1
}

# check_sessions HOST LAST : expects the numbers up to LAST in each queue. The clients do not subscribe to their topics again.
check_sessions() {
	numbers "$(($2 + 1))" "$(($2 + 1))"
	prints "$(seq -f 't 2 7 unit:bar %g' "$(($2 + 1))")" session "$1" device -t none -F '%t %q %S %P %p' -C "$(($2 + 1))" -W 60
	prints "$(seq -f 't 1 %g' "$(($2 + 1))")" session "$1" member -t none -F '%t %q %p' -C "$(($2 + 1))" -W 60
	exactly 1 "Not Found." ctl s1 clients show ended
}

# check_wills HOST ID... : the will of `sleeper` waits until its session ends. The wills of these clients are due.
check_wills() {
	local id
	$NET spawn cli mourner mosquitto_sub -h "$1.emqx.io" -V 5 -i mourner -c -x $TEN_DAYS -q 1 -t none -v
	mqtt pub s1 -t wills/marker -m gone
	comes_to "$(sorted printf 'wills/%s gone\n' marker "${@:2}")" sort "$($NET log cli mourner)"
	says ok ctl s1 clients kick sleeper
	comes_to "$(sorted printf 'wills/%s gone\n' marker sleeper "${@:2}")" sort "$($NET log cli mourner)"
	$NET stop cli mourner
	rm "$($NET log cli mourner)"
}

write_topic_ids() {
	says "loaded successfully" ctl s1 plugins load emqx_sn
	prints "$(lines 'sn/first 3' 'sn/second 4')" $NET exec cli python3 tests/stored/sensor.py s1.emqx.io register sn/first sn/second
	session s1 application -t 'sn/#' -E
}

check_topic_ids() {
	$NET exec cli python3 tests/stored/sensor.py s1.emqx.io publish 4 3
	prints "$(lines 'sn/second 4' 'sn/first 3')" session s1 application -t none -v -C 2 -W 60
}
