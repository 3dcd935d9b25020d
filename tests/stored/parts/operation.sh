# Members, settings of the cluster, topic metrics, the load history, an evacuation and an export.

# check_members HOST...
check_members() { all_see "$*" "$(status $(printf 'emqx@%s.emqx.io\n' "$@"))"; }
all_vote() { comes_to_say "Voters: emqx@s1.emqx.io, emqx@s2.emqx.io, emqx@s3.emqx.io" ctl s1 durable status; }

write_settings() {
	says "" ctl s1 conf set zone.external.max_subscriptions 50
	says "" ctl s1 conf set zone.external.max_subscriptions 100
	says "" ctl s1 topic-metrics add plant/state
}

# check_settings HOST
check_settings() {
	comes_to 100 ctl "$1" conf get zone.external.max_subscriptions
	comes_to_say "50 -> 100" ctl "$1" conf history
	comes_to_say plant/state ctl "$1" topic-metrics list
}

# The nodes measure once in 10 s, and a client is connected to s1.
write_history() { until_ok 90 grep -q 'emqx@s1.*"values":\[1\.0,' "$DIR/s1/data/load_history.1.jsonl"; }

# No client may have connected since the start.
check_history() {
	comes_to true api s1 "monitor/history?span=$((2 * AGE))&node=emqx@s1.emqx.io" '[.data[0].series.connections[]?] | max > 0'
}

write_evacuation() {
	says started ctl s3 rebalance start --evacuation --wait-health-check 1 --wait-takeover 1 --conn-evict-rate 77 --redirect-to elsewhere:1883
	says "The node is empty" ctl s3 rebalance wait
}

check_evacuation() {
	comes_to "evacuation 77" api s3 load_rebalance/status '"\(.process) \(.connection_eviction_rate)"'
	comes_to_say "Use another server" mqtt pub s3 -t plant/state -m on
	says stopped ctl s3 rebalance stop
}

write_export() { says "" ctl s1 data export --retained; }

# check_export : imports the export of s1 into a new node on s4.
check_export() {
	rm -rf "$DIR/s4"
	node s4 emqx@s4.emqx.io
	printf '{emqx_mod_%s, true}.\n' acl_internal topic_metrics >"$DIR/s4/data/loaded_modules"
	start_all s4
	says "" ctl s4 data import "$DIR"/s1/data/backup/emqx-export-*.json
	check_access s4
	check_logins s4
	check_retained s4
	check_rules s4
	comes_to 100 ctl s4 conf get zone.external.max_subscriptions
	crash_all s4
}
