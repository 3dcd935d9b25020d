# The steps that the stories about whole backups share. Sourced after lib.sh and `story`.
flock_mq() { on "$1" ./bin/flockmq "${@:2}"; }
now_ms() { date +%s%3N; }

# start_s3 : starts SeaweedFS on the host of the clients, with the bucket iot.
start_s3() {
	local weed=$TARGET_DIR/s3/bin/weed address port=$((10000 + $$ % 2000 * 4))
	[[ -x $weed ]] || skip "needs SeaweedFS: tools/setup.sh stories"
	address=$($NET addr cli)
	export AWS_ACCESS_KEY_ID=KEY_ID AWS_SECRET_ACCESS_KEY=SECRET AWS_ENDPOINT_URL=http://$address:$port
	mkdir "$DIR/weed"
	# It has sockets in /tmp that are named after its ports, so stories that run at once need different ones.
	$NET spawn cli weed env -C "$DIR/weed" "$weed" -logtostderr server -dir=. -ip="$address" -master.telemetry=false -master.volumeSizeLimitMB=8 \
		-volume.max=100 -volume.minFreeSpace=1MiB -filer.localSocket=filer.sock -s3 -s3.port.iceberg=0 -s3.localSocket=s3.sock \
		-s3.port=$port -filer.port=$((port + 1)) -master.port=$((port + 2)) -volume.port=$((port + 3))
	until_ok 90 $NET exec cli curl -sf --noproxy '*' -X POST "http://$address:$((port + 1))/buckets/iot/" || fail "SeaweedFS does not start"
}

# begin_backup HOST directory|s3 : sets `place` to the name of the backup for a restore.
begin_backup() {
	local target
	rm -f "$DIR/backup.key"
	says "" flock_mq "$1" conf set backup.key "$(flock_mq "$1" backup key "$DIR/backup.key" 2>/dev/null)"
	if [[ $2 == s3 ]]; then
		target=s3:vault/plant place=s3://iot/plant
		until_ok 60 flock_mq "$1" resources create backend_s3 -i vault -c \
			"{\"url\": \"$AWS_ENDPOINT_URL\", \"bucket\": \"iot\", \"access_key_id\": \"KEY_ID\", \"secret_access_key\": \"SECRET\"}" || fail "no resource"
	else
		target=$DIR/vault place=$DIR/vault
		mkdir -p "$place"
	fi
	says "" flock_mq "$1" conf set backup.target "$target"
	await_backup_of "$1" "$(now_ms)"
}

backup_status() { flock_mq "$1" backup list --json | jq -e "${@:2}"; }

# await_backup_of HOST MILLISECONDS : waits until the backup has all up to that time.
await_backup_of() {
	until_ok 40 slowly has_backup_of "$@" || fail "the backup does not reach $2: $(flock_mq "$1" backup list)"
}
has_backup_of() { local asked; asked=$(now_ms); backup_status "$1" ".error == null and .spans != [] and .lag_ms != null and $asked - .lag_ms >= $2"; }

# The sessions are in several groups of a divided cluster, and get the messages through relay queues.
devices=(oven pump mill)

# declare_consumers HOST : absent sessions, a stream, a queue, and a rule whose server is away.
declare_consumers() {
	local device
	for device in "${devices[@]}"; do mqtt sub "$1" -i "$device" -c -x 3600 -q 2 -t plant/# -E; done
	says "" flock_mq "$1" streams create meters 'plant/#'
	says "" flock_mq "$1" queues create print 'plant/#'
	start_receiver
	says "" flock_mq "$1" resources create web_hook -i app -c "{\"url\": \"http://$($NET addr cli):9910\"}"
	says "" flock_mq "$1" rules create 'SELECT payload FROM "plant/#"' '[{"name": "data_to_webserver", "params": {"$resource": "app", "body": "${payload}"}}]'
	$NET stop cli receiver
}

start_receiver() {
	: >"$DIR/received"
	$NET spawn cli receiver python3 -u "$PWD/tests/stories/backup_receiver.py" "$DIR/received"
	eventually $NET exec cli socat -u /dev/null TCP:127.0.0.1:9910
}

# start_numbers HOST : publishes 1, 2, 3 and so on with QoS 2 until that fails. $DIR/acknowledged has times with the last number then.
start_numbers() {
	local last=0
	: >"$DIR/acknowledged"
	while seq $((last + 1)) $((last + 20)) | COMMAND_LIMIT=10 mqtt pub "$1" -i numbers -c -x 3600 -q 2 -t plant/n -l >"$DIR/said" && [[ ! -s $DIR/said ]]; do
		last=$((last + 20))
		echo "$(now_ms) $last" >>"$DIR/acknowledged"
	done &
	numbers=$!
}
acknowledged_at() { awk -v time="$1" '$1 <= time { last = $2 } END { print last + 0 }' "$DIR/acknowledged"; }
await_numbers() { until_ok 120 slowly has_numbers "$1" || fail "too few numbers are acknowledged"; }
has_numbers() { (($(acknowledged_at "$(now_ms)") >= $1)); }

# lose_all HOST... : sets `lost_at`.
lose_all() {
	local h
	lost_at=$(now_ms)
	kill_nodes "$@"
	[[ -z ${numbers:-} ]] || wait "$numbers" || true
	numbers=
	for h; do rm -rf "${DIR:?}/$h/data"; done
}

# restore HOST PLACE OPTION... : restores on a new node, and leaves it running as the other nodes of a story do.
restore() {
	install_nodes "$1"
	says "All that came later is undone, also deletions and bans" flock_mq "$1" backup restore "${@:2}" --no-start
	start_nodes "$1"
	await_listeners "$1"
}

# add_nodes MEMBER HOST...
add_nodes() {
	local h
	install_nodes "${@:2}"
	start_nodes "${@:2}"
	for h in "${@:2}"; do
		[[ -n ${COOKIE:-} ]] || says "" ctl "$1" cluster invite "$(name_of "$h")"
		join_node "$h" "$1"
	done
}

# expect_numbers NAME LEAST : the input is 1, 2, 3 and so on, each once, at least up to LEAST.
expect_numbers() {
	awk -v name="$1" -v least="$2" '$0 != NR { print name " has " $0 " in place of " NR; bad = 1; exit }
		END { if (!bad && NR < least) print name " ends at " NR ", before " least; else if (!bad) print "ok: " name " has 1 to " NR; exit bad || NR < least }' ||
		fail "$1 is not whole"
}

stream_of() { flock_mq "$1" streams read meters 'plant/#' --save "$DIR/stream" >/dev/null && jq -r '.payload // empty' "$DIR/stream" && rm "$DIR/stream"; }

# expect_consumers HOST LEAST : each consumer has the numbers, and the sink gets them only after the pause.
expect_consumers() {
	local device count
	stream_of "$1" | expect_numbers "the stream" "$2"
	for device in "${devices[@]}"; do
		count=$(until_ok 60 slowly has_queued "$1" "$device" "$2" >/dev/null && queued "$1" "$device") || fail "$device has only $(queued "$1" "$device") of $2 messages"
		mqtt sub "$1" -i "$device" -c -x 3600 -q 2 -t plant/# -C "$count" -W 60 | expect_numbers "$device" "$2"
	done
	mqtt sub "$1" -i worker -c -x 60 -t '$share/print/plant/#' -C "$2" -W 60 | sort -n | expect_numbers "the queue" "$2"

	start_receiver
	eventually has_alarm "$1" restore_paused
	shows "paused after a restore" flock_mq "$1" resources show app --json
	[[ ! -s $DIR/received ]] || fail "the paused cluster has reached the server of its rule"
	says "" flock_mq "$1" backup resume
	until_ok 120 slowly grep -qx "$2" "$DIR/received" || fail "the rule does not deliver its records"
	sort -nu "$DIR/received" | sed -n "1,$2p" | expect_numbers "the sink" "$2"
	$NET stop cli receiver
}
queued() { flock_mq "$1" clients show "$2" --json | jq -r '.. | .mqueue_len? // empty' | sed -n 1p; }
has_queued() { (($(queued "$1" "$2") >= $3)); }

# lose_and_restore directory|s3 COUNT : so many nodes are lost under traffic, and three with other names take over.
lose_and_restore() {
	local old=("${hosts[@]:0:$2}") new=("${hosts[@]:$2:3}") least
	step "a cluster with a continuous backup to: $1"
	cluster "${old[@]}"
	await_listeners "${old[@]}"
	says ok ctl s1 users add pump-7 secret
	declare_consumers s1
	start_numbers s2
	await_numbers 100
	begin_backup s1 "$1"
	mqtt pub s1 -r -t state -m on
	await_backup_of s1 $(($(now_ms) + 8000))

	step "all disks are lost"
	lose_all "${old[@]}"
	least=$(acknowledged_at $((lost_at - 5000)))
	says "It is whole" flock_mq s1 backup verify "$place" --key "$DIR/backup.key"
	restore "${new[0]}" "$place" --key "$DIR/backup.key"
	add_nodes "${new[@]}"
	await_health
	prints on mqtt sub "${new[1]}" -u pump-7 -P secret -t state -C 1
	expect_consumers "${new[2]}" "$least"

	step "the new cluster has a backup of its own"
	await_backup_of "${new[0]}" "$(now_ms)"
	until_ok 60 slowly backup_status "${new[0]}" '[.spans[].cluster] | unique | length == 2' || fail "the clusters share a folder"
	shows "several clusters" flock_mq s1 backup verify "$place" --key "$DIR/backup.key"
	kill_nodes "${new[@]}"
}
