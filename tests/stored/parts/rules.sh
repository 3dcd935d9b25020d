# Rules and resources, with records in a buffer on disk and in the Raft log, and dead letters.

# receiver STATUS_OF_DEAD STATUS_OF_OTHERS : starts the web server of the rules.
receiver() {
	$NET stop svc receiver
	rm -f "$($NET log svc receiver)"
	$NET spawn svc receiver python3 tests/stored/receiver.py "$@"
	until_ok 30 grep -q listening "$($NET log svc receiver)"
}
received() { awk -v path="/in/$1" '$1 == path && !seen[$2]++ {print $2}' "$($NET log svc receiver)" | xargs; }

write_rules() {
	local rule n
	receiver 422 503
	says "" ctl s1 resources create web_hook -i backend -d "the back end" -c '{"url": "http://svc.emqx.io:9000/in"}'
	for rule in 'disk "buffer_mode": "disk"' 'log "delivery": "at_least_once"' 'dead "delivery": "at_least_once"'; do
		says "" ctl s1 rules create "SELECT payload FROM \"records/#\"" -i "${rule%% *}" -d "to ${rule%% *}" \
			'[{"name": "data_to_webserver", "params": {"$resource": "backend", "path": "'"${rule%% *}"'", "body": "${payload}", '"${rule#* }"'}}]'
	done
	says "" ctl s1 rules create 'SELECT * FROM "unused"' '[{"name": "republish", "params": {"target_topic": "copy", "target_qos": 1}}]' -i off -e false -d resting
	seq 3 | mqtt pub s1 -i recorder -t records/a -l
	comes_to 3 action_metric dead dead_letters
	for rule in disk log; do comes_to 3 action_metric $rule queued; done
}
action_metric() { api s1 "rules/$1" "[.data.actions[0].metrics[].$2] | add"; }

# check_rules HOST
check_rules() {
	comes_to "$(lines 'dead true to dead' 'disk true to disk' 'log true to log' 'off false resting')" \
		sorted api "$1" rules '.data[] | "\(.id) \(.enabled) \(.description)"'
	comes_to 'SELECT * FROM "unused" copy' api "$1" rules/off '.data | "\(.rawsql) \(.actions[0].params.target_topic)"'
	comes_to "backend web_hook http://svc.emqx.io:9000/in the back end" api "$1" resources '.data[] | "\(.id) \(.type) \(.config.url) \(.description)"'
}

check_records() {
	local rule
	receiver 200 200
	comes_to 3 action_metric dead dead_letters
	says 422 ctl s1 rules dead-letters dead
	prints "" received dead
	says "" ctl s1 rules dead-letters dead resend
	for rule in disk log dead; do comes_to "1 2 3" received $rule; done
	mqtt pub s1 -i recorder -t records/a -m 4
	for rule in disk log dead; do comes_to "1 2 3 4" received $rule; done
	$NET stop svc receiver
}

# A record for ClickHouse has an id, from which its insert gets a token. The archive keeps the token that the release has sent.
write_clickhouse_record() {
	receiver 200 200
	says "" ctl s1 resources create backend_clickhouse -i clickhouse -c '{"server": "http://svc.emqx.io:9000", "database": "default"}'
	says "" ctl s1 rules create 'SELECT payload FROM rows' -i rows \
		'[{"name": "data_to_clickhouse", "params": {"$resource": "clickhouse", "delivery": "at_least_once", "sql": "INSERT INTO r (v) VALUES (${payload})"}}]'
	receiver 503 503
	mqtt pub s1 -t rows -m reading
	until_ok 30 clickhouse_token || fail "no insert has a token: $(cat "$($NET log svc receiver)")"
	clickhouse_token >"$DIR/s1/clickhouse-token"
}
clickhouse_token() { grep -om 1 "insert_deduplication_token = '[0-9a-f]*'" "$($NET log svc receiver)"; }

check_clickhouse_record() {
	receiver 200 200
	comes_to "$(cat "$DIR/s1/clickhouse-token")" clickhouse_token
	says '{"v":"reading"}' cat "$($NET log svc receiver)"
	$NET stop svc receiver
}
