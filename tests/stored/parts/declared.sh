# A stream with its readers, a declared queue with jobs and a dead letter, a schema, and the set of `apply` that owns some of them.

# flockmq HOST WORD...
flockmq() {
	ln -sf emqx "$DIR/$1/bin/flockmq"
	timeout $COMMAND_LIMIT "$DIR/$1/bin/flockmq" "${@:2}"
}
as_keeper() {
	local login=(-u keeper -P secret-of-the-test)
	"$@"
}

# readings FIRST LAST : publishes them to the stream, and as jobs.
readings() {
	local topic
	for topic in dev/1 jobs/1; do seq "$1" "$2" | as_keeper mqtt pub s1 -t $topic -l; done
}

write_declared() {
	lines 'syntax = "proto3";' 'message Reading { string unit = 1; }' >"$DIR/s1/etc/reading.proto"
	cat >"$DIR/s1/etc/plant.yaml" <<-'T'
		schemas: [{name: reading, protobuf: reading.proto, message: Reading, topic: coded}]
		streams: [{name: meters, filter: "dev/#", max_age: 30d, max_bytes: 5MB}]
		rules:
		  - id: decode
		    rawsql: SELECT schema_decode('reading', payload) AS r FROM coded
		    actions: [{name: republish, params: {target_topic: decoded, target_qos: 1, target_retain: true, payload_tmpl: "${r.unit}"}}]
		users:
		  - {username: keeper, password: secret-of-the-test}
		  - {username: pruned, password: secret-of-the-pruned}
	T
	says "5 added" flockmq s1 apply "$DIR/s1/etc/plant.yaml"
	says ok ctl s1 users add by-hand secret-of-the-hand
	says "" ctl s1 queues create print 'jobs/#' --ack-timeout 77s --max-deliveries 3
	as_keeper mqtt pub s1 -t jobs/1 -m expired -D publish message-expiry-interval 1
	comes_to_say expired ctl s1 queues dead-letters print
	as_keeper session s1 behind -t '$stream/meters@earliest' -E
	readings 1 2
	# This reader acknowledges what it gets, until its time is over.
	matches "$(seq 2)" '*' as_keeper session s1 midway -t '$stream/meters@earliest' -W 5 || fail "the stream has no messages"
}

# check_declarations HOST : changes nothing but a retained message.
check_declarations() {
	comes_to 'meters dev/#' api "$1" streams '.data[] | "\(.name) \(.filter)"'
	comes_to 'print jobs/# 3' api "$1" queues '.data[] | "\(.name) \(.filter) \(.max_deliveries)"'
	as_keeper mqtt pub "$1" -t coded -m $'\n\x03bar'
	comes_to bar as_keeper mqtt sub "$1" -t decoded -C 1 -W 5
	says "nothing to change, 5 unchanged" flockmq "$1" apply "$DIR/s1/etc/plant.yaml" --prune
}

# check_declared HOST : the readers do not subscribe again.
check_declared() {
	check_declarations "$1"
	readings 5 5
	prints "$(seq 5)" as_keeper mqtt sub "$1" -t '$stream/meters@earliest' -C 5 -W 60
	prints "$(seq 5)" as_keeper session "$1" behind -t none -C 5 -W 60
	prints "$(seq 3 5)" as_keeper session "$1" midway -t none -C 3 -W 60
	prints "$(seq 5)" sorted as_keeper session "$1" worker -t '$share/print/jobs/#' -C 5 -W 60
	says expired ctl "$1" queues dead-letters print
}

# check_set HOST : the set removes the entry that it owns, and no other one.
check_set() {
	sed /pruned/d "$DIR/s1/etc/plant.yaml" >"$DIR/s1/etc/fewer.yaml"
	says "1 removed" flockmq "$1" apply "$DIR/s1/etc/fewer.yaml" --name plant --prune
	prints "$(lines by-hand keeper)" sorted ctl "$1" users list
}

# check_declared_export : imports the export of s1 into a new node on s4.
check_declared_export() {
	rm -rf "$DIR/s4"
	node s4 emqx@s4.emqx.io
	start_all s4
	comes_to_say Leader: ctl s4 durable status
	says "" ctl s4 data import "$DIR"/s1/data/backup/emqx-export-*.json
	check_set s4
	says "1 added" flockmq s4 apply "$DIR/s1/etc/plant.yaml"
	check_declarations s4
	crash_all s4
}
