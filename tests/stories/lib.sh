# The steps that operator stories share. Sourced; call `story N` first. tests/README.md describes a story.
. "$(dirname "${BASH_SOURCE[0]}")/../lab/lib.sh"
for part in lab/chaos/{clients,disks,nodes} stories/signals; do . "tests/$part.sh"; done
: "${SEED:=1}" "${DURABILITY:=quorum}" "${RATE:=60}" "${REPLICAS:=3}" "${RACKS:=0}"
# The threads for argon2id have a low priority, so on a busy machine a login would time out.
export EMQX_AUTH__MNESIA__NEW_PASSWORDS=sha256

# story N KEY=VALUE... : creates N hosts. Each node that the story installs gets these settings.
story() {
	mapfile -t hosts < <(seq -f 's%g' "$1")
	settings=(mqtt.session_durability="$DURABILITY" "${LOSSLESS[@]}" "${@:2}")
	lab "$1"
	trap end_story EXIT
	trap 'exit 130' INT TERM
}

end_story() {
	local rc=$?
	set +e
	((rc == 0 || rc == 77)) || keep_evidence "$TARGET_DIR/stories/$(basename "$0" .sh)-$$"
	remove_lab
	exit $rc
}

step() { echo "-- $* (at $SECONDS s)"; note "$*"; }

# name_for HOST : prints the name for a new node. With NAMES=addresses it contains the address, as in a container.
name_for() { if [[ ${NAMES:-} == addresses ]]; then echo "emqx@$($NET addr "$1")"; else echo "emqx@$1.emqx.io"; fi; }

# install_nodes HOST... : gives each host a new node with an empty disk.
install_nodes() {
	local h
	for h; do
		rm -rf "${DIR:?}/$h"/{bin,data,etc}
		node "$h" "$(name_for "$h")" "${settings[@]}"
		((RACKS == 0)) || configure node.rack "$(rack_of "$h")" "$h"
	done
}

# configure KEY VALUE HOST...
configure() {
	local h
	for h in "${@:3}"; do set_key "$DIR/$h/etc/emqx.conf" "$1" "$2"; done
}

# use_seeds HOST... : nodes that are installed from now on find each other by this static list.
use_seeds() {
	local h
	settings+=(cluster.discovery=static cluster.static.seeds="$(for h; do name_for "$h"; done | paste -sd,)")
}

# form_cluster HOST... : starts the nodes, and joins them by hand unless they have seeds.
form_cluster() {
	local h
	start_nodes "$@"
	[[ ${settings[*]} == *cluster.static.seeds* ]] || for h in "${@:2}"; do join_node "$h" "$1"; done
	await_health
}
cluster() { install_nodes "$@"; form_cluster "$@"; }

# stop_nodes HOST... : runs `emqx stop` on all of them at once.
stop_nodes() {
	local h stops=()
	note "stop $*"
	for h; do timeout $COMMAND_LIMIT "$DIR/$h/bin/emqx" stop >/dev/null & stops+=($!); done
	for h in "${stops[@]}"; do wait "$h" || fail "emqx stop has failed on one of: $*"; done
	await_end "$@"
}

# restart_in_turn HOST... : goes on with the next node as soon as `cluster status` lists all again, as the manual says.
restart_in_turn() {
	local h
	for h; do stop_nodes "$h"; start_nodes "$h"; await_members "$h"; done
}

# await_listeners HOST... : a starting node answers commands and lists its members before it takes clients.
await_listeners() { local h; for h; do eventually shows "is started" ctl "$h" status; done; }

# unplug HOST... : the host no longer answers, as a machine that is switched off or a pod that is deleted.
unplug() { local h; for h; do $NET port "$h" down; done; }
plug() { local h; for h; do $NET port "$h" up; done; }

# lose HOST... : the hosts die without a word to anybody.
lose() { unplug "$@"; kill_nodes "$@"; }

# drain HOST... : takes the hosts out of the load balancer. `admit` puts them back.
drain() { local h; for h; do clients drain "$($NET addr "$h")"; done; }
admit() { local h; for h; do clients admit "$($NET addr "$h")"; done; }

leader() { await_health; cat "$DIR/leader"; }

# expect_replicas COUNT : waits until no replica moves, and each running node votes in so many groups.
expect_replicas() { until_ok 60 slowly has_replicas "$1" || { expect_no_crash; fail "the nodes do not get $1 replicas each"; }; }
has_replicas() {
	local up=($(running)) status
	status=$(ctl "${up[0]}" durable status --json) && jq -c '.groups[] | {group, voters, learners, moves}' <<<"$status" &&
		jq -e --argjson nodes ${#up[@]} --argjson count "$1" '
			all(.groups[]; .moves == [] and .learners == []) and
			([.groups[].voters[]] | group_by(.) | length == $nodes and all(length == $count))
		' <<<"$status"
}

# others HOST... : prints the running hosts except these.
others() { running | tr ' ' '\n' | grep -vxF "$(printf '%s\n' "$@")" | xargs; }

# begin_traffic OPTION... : starts clients behind a load balancer that follows /ready.
begin_traffic() {
	start_clients --seed "$SEED" --rate "$RATE" --archive --ready "$@"
	clients settle
}

# end_traffic [ALARM] : the archive returns, the checker gives its last verdict, and all health signals must be good. The operator
# ends the alarms about past messages that begin with ALARM; by themselves they end after 15 s.
end_traffic() {
	local h alarm
	step "the end"
	clients archive back
	clients finish
	echo "ok: $totals"
	for h in ${1:+$(running)}; do
		for alarm in $(ctl "$h" alarms list --json | jq -r '.[].alarms[].name' | grep "^$1"); do ctl "$h" alarms deactivate "$alarm" || true; done
	done
	expect_healthy
}

# fill_until ALARM HOST : sends large messages to the absent archive until the node has the alarm; at most 160 MB.
fill_until() {
	clients archive away
	clients bulk 5000
	until_ok 120 slowly has_alarm "$2" "$1" || fail "$2 does not raise the alarm $1"
	clients bulk 0
}

# mqtt pub|sub HOST OPTION... : runs a client of mosquitto on the host of the clients.
mqtt() { LAB_TIMEOUT=$COMMAND_LIMIT $NET exec cli "mosquitto_$1" -h "$2.emqx.io" -V 5 -q 1 "${@:3}" 2>&1; }

# expect_refusal HOST TOPIC : a message gets no positive acknowledgement.
expect_refusal() {
	local said
	said=$(LAB_TIMEOUT=10 $NET exec cli mosquitto_pub -h "$1.emqx.io" -V 5 -q 1 -d -t "$2" -m refused 2>&1) || true
	[[ ! $said =~ PUBACK.*RC:(0|16)\) ]] || fail "$1 has acknowledged a message"
}

# eventually CMD... : waits until the command succeeds.
eventually() { until_ok 30 slowly "$@" || { expect_no_crash; fail "still not so after 30 s: $*"; }; }
# Each attempt starts several programs, which would take the processors from the nodes.
slowly() { "$@" || { sleep 0.2; return 1; }; }

# shows WORDS CMD... : succeeds if the output has these words, whatever the exit status.
shows() {
	local said
	said=$("${@:2}" 2>&1) || true
	[[ $said == *"$1"* ]] || { echo "$said"; return 1; }
}
