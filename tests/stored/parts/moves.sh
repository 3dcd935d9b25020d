# Nodes that have taken over an installation of another broker. tests/it/stored.rs checks them.

# v5 METHOD PATH BODY
v5() { says "" on s1 curl -sS --fail-with-body -m 30 -u tool:tool-secret -X "$1" -H 'content-type: application/json' -d "$3" "127.0.0.1:18083/api/v5/$2"; }

# The node takes over the data directory of a real EMQX 5.8.9, a minute after that has stopped. Then it stores changes of its own.
write_emqx5() {
	local -x EMQX_COMPAT=5
	local login=(-u keeper -P secret-of-the-test)
	node s1 emqx@s1.emqx.io
	rm -r "$DIR/s1/etc/plugins"
	lines 'node { name = "emqx@s1.emqx.io", cookie = cookie-of-the-lab, data_dir = data }' 'dashboard.listeners.http.bind = 18083' \
		'flockmq { node.shards = 2, cluster.join_wait = 1ms }' >"$DIR/s1/etc/emqx.conf"
	tar -C "$DIR/s1" --no-same-owner -xf tests/it/emqx5/installations/data-volume.tar.gz
	set_clock 1798515800
	start_all s1
	v5 POST authentication/password_based:built_in_database/users '{"user_id": "keeper", "password": "secret-of-the-test"}'
	v5 DELETE authentication/password_based:built_in_database/users/a%2Fb%20%C3%BC ''
	v5 PUT authorization/sources/built_in_database/rules/users/keeper \
		'{"username": "keeper", "rules": [{"topic": "plant/secret", "permission": "deny", "action": "publish"}]}'
	v5 PUT authorization/sources/file '{"type": "file", "enable": true, "rules": "{deny, all, publish, [\"edited\"]}."}'
	v5 POST rules '{"id": "copy", "sql": "SELECT payload FROM original", "actions": [{"function": "republish", "args": {"topic": "copy", "payload": "${payload}"}}]}'
	write_retained
	write_delayed
	session s1 device -q 2 -t t -E
	numbers 1 4
	crash_all s1
	grep -rqaF '"format":2' "$DIR/s1/data/store" || fail "no rule has the format 2"
}

# A real Mosquitto stores the messages. The node imports them, and does not start yet.
write_mosquitto() {
	local login=(-u keeper -P secret-of-the-test) old=$DIR/mosquitto
	mkdir "$old"
	mosquitto_passwd -c -b "$old/passwords" keeper secret-of-the-test
	lines 'user keeper' 'topic deny plant/secret' 'topic plant/#' 'topic kept/#' 'topic t' 'topic write inbox' 'pattern own/%c' >"$old/acl"
	lines 'user root' 'listener 1883 0.0.0.0' "password_file $old/passwords" "acl_file $old/acl" 'persistence true' \
		"persistence_location $old/" >"$old/mosquitto.conf"
	$NET spawn s1 mosquitto mosquitto -c "$old/mosquitto.conf"
	until_ok 30 session s1 device -q 2 -t t -E
	write_retained
	numbers 1 4
	$NET stop s1 mosquitto
	until_ok 30 test -s "$old/mosquitto.db"
	node s1 emqx@s1.emqx.io node.shards=2
	says "" on s1 bin/emqx import-mosquitto --yes "$old/mosquitto.conf"
}
