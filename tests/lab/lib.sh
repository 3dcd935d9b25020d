# Provides a network of hosts for one test, and nodes on them. Sourced; call `lab N` first.
#
# The hosts s1..sN are network namespaces with addresses and names of their own (net.sh); cli is for clients. Each node is a
# copy of the release in a directory of its own. Everything is removed when the script ends.
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
. tools/lib.sh
no_emqx_variables
LINK_PROGRAM=1
: "${TARGET_DIR:=$(target_dir)}"
export LAB=fmq$$
NET=tests/lab/net.sh
DIR=$TARGET_DIR/lab/$$
# Seconds after which a command counts as hung. A busy machine is up to eight times slower than a quiet one.
COMMAND_LIMIT=300
# Settings for tests of sessions in memory, as a file of EMQ X 4.4 has them.
IN_MEMORY=(mqtt.session_durability=memory zone.external.max_mqueue_len=1000 zone.external.max_mqueue_bytes=0)

skip() { echo "$*"; exit 77; }

# The cookie of each node. A test that sets `COOKIE=` before this file has nodes without one.
: "${COOKIE=cookie-of-the-lab}"
# With SESSION_GROUPS=12 each node gets `mqtt.session_groups = 12`.
: "${SESSION_GROUPS:=1}"
# needs_one_group REASON : skips a test of something that a divided cluster does not do.
needs_one_group() { ((SESSION_GROUPS == 1)) || skip "needs one session group: $*"; }

# lab N : creates N hosts. Skips the test, with the reason, if the kernel or the user does not allow network namespaces.
lab() {
	[[ $(id -u) == 0 ]] || skip "needs root to make network namespaces"
	local c
	for c in ip nft unshare; do command -v $c >/dev/null || skip "needs the program $c"; done
	ip netns add "$LAB-try" 2>/dev/null || skip "this kernel or container allows no network namespaces"
	ip netns del "$LAB-try"
	trap end_lab EXIT
	mkdir -p "$DIR"
	$NET up "$1" >/dev/null || skip "no bridge, veth or nftables in this kernel: the hosts could not be made"
}

end_lab() {
	local rc=$? d
	if ((rc != 0 && rc != 77)); then
		# In a trap, this is the command that has ended the script.
		[[ $BASH_COMMAND == exit* ]] || echo "FAILED: status $rc of: $BASH_COMMAND"
		for d in "$DIR"/*/log; do
			echo "---- $d"
			tail -q -n 15 "$d"/*.log* 2>/dev/null || true
		done
	fi
	$NET down >/dev/null 2>&1 || true
	rm -rf "$DIR"
	return $rc
}

# own_image_storage : buildah and podman keep their images in the directory of this test, apart from those of the user.
own_image_storage() {
	export CONTAINERS_STORAGE_CONF=$DIR/storage.conf
	printf '[storage]\ndriver = "vfs"\ngraphroot = "%s"\nrunroot = "%s"\n' "$DIR/storage" "$DIR/storage-run" >"$CONTAINERS_STORAGE_CONF"
}

# node HOST NAME KEY=VALUE... : creates the host's node, with this name and these settings.
node() {
	local h=$1 name=$2
	shift 2
	# A new node would wait for a cluster that knows its name. Only tests of a replaced machine need that.
	[[ $* == *cluster.discovery* || $* == *cluster.join_wait* ]] || set -- "$@" cluster.join_wait=1ms
	((SESSION_GROUPS == 1)) || set -- mqtt.session_groups="$SESSION_GROUPS" "$@"
	make_node "$DIR/$h" "$name" ${COOKIE:+node.cookie="$COOKIE"} log.level=info "$@"
}

# rack_of HOST : prints the rack of the host. The hosts take turns with RACKS of them.
rack_of() { echo "rack-$(((${1#s} - 1) % RACKS + 1))"; }

# on HOST CMD... : runs a command on the host, in the directory of its node.
on() {
	local h=$1
	shift
	LAB_TIMEOUT=${LAB_TIMEOUT:-$COMMAND_LIMIT} $NET exec "$h" env -C "$DIR/$h" "$@"
}

# start HOST [NAME=VALUE...] : starts the host's node with these environment variables; fails if it does not start.
start() {
	local h=$1
	shift
	says "is started successfully!" on "$h" env "$@" ./bin/emqx start
}
# pod HOST : starts the host's node as in a pod: the files of the service account ($K8S_SA) are mounted where pods have them,
# for this node only. The empty directory stays on this machine: to remove it would end the mounts of other tests.
pod() {
	cat >"$DIR/pod.sh" <<T
set -e
mkdir -p /var/run/secrets
mount -t tmpfs none /var/run/secrets
mkdir -p /var/run/secrets/kubernetes.io/serviceaccount
mount --bind "$K8S_SA" /var/run/secrets/kubernetes.io/serviceaccount
exec ./bin/emqx start
T
	says "is started successfully!" on "$1" unshare -m bash "$DIR/pod.sh"
}
stop() { on "$1" ./bin/emqx stop >/dev/null; }
pid() { on "$1" ./bin/emqx pid; }
kill9() {
	local p
	p=$(pid "$1")
	kill -KILL "$p"
	until_ok 30 gone "$p"
}
ctl() {
	local h=$1
	shift
	on "$h" ./bin/emqx_ctl "$@"
}

fail() { echo "FAILED: $*" >&2; exit 1; }

# on_a_quiet_machine MS LIMIT WHAT : fails with TIMED=1, as in `make soak`, if something has taken too long. A busy machine can exceed any
# limit, so other runs leave these times to the tests of crates/cluster, whose clock is simulated.
on_a_quiet_machine() { [[ ${TIMED:-} != 1 ]] || (($1 <= $2)) || fail "$3 took $1 ms"; }

# in_time BEGAN SECONDS WHAT : fails if more than that `patience` has passed since $SECONDS had the value BEGAN.
in_time() {
	local patience
	patience "$2"
	((SECONDS - $1 <= patience)) || fail "$3 took $((SECONDS - $1)) s"
}

# prints TEXT CMD... : expects exactly this text on stdout and exit state 0. `refuses` expects exit state 1.
prints() { exactly 0 "$@"; }
refuses() { exactly 1 "$@"; }
exactly() {
	local code=$1 want=$2 got rc=0
	shift 2
	got=$("$@") || rc=$?
	[[ $got == "$want" && $rc == "$code" ]] || fail "$* printed
$got
(exit $rc), not
$want
(exit $code)"
	echo "ok: $*"
}

# says WORDS CMD... : expects these words in the output, and exit state 0.
says() {
	local words=$1 got rc=0
	shift
	got=$("$@" 2>&1) || rc=$?
	[[ $got == *"$words"* && $rc == 0 ]] || fail "$* printed
$got
(exit $rc), which lacks: $words"
	echo "ok: $*"
}

# status RUNNING... [-- STOPPED...] : prints the text of `cluster status` for these names.
status() {
	local running=() stopped=() n
	while (($#)) && [[ $1 != -- ]]; do running+=("$1"); shift; done
	(($#)) && shift
	stopped=("$@")
	echo -n "Cluster status: [{running_nodes,[$(quoted_list "${running[@]}")]}"
	((${#stopped[@]})) && echo -n ",
 {stopped_nodes,[$(quoted_list "${stopped[@]}")]}"
	echo "]"
}
quoted_list() {
	printf '%s\n' "$@" | LC_ALL=C sort | while read -r n; do
		if [[ $n =~ ^[a-z][A-Za-z0-9_@]*$ ]]; then echo "$n"; else echo "'$n'"; fi
	done | paste -sd,
}

# all_see "HOST..." "STATUS" : waits until the node of each host prints this status.
all_see() {
	local h
	for h in $1; do until_ok 30 sees "$h" "$2" || fail "$h does not come to see
$2"; done
	echo "ok: $1 see $2"
}
sees() {
	local got
	got=$(ctl "$1" cluster status 2>&1)
	[[ $got == "$2" ]] || { echo "$1 says: $got"; return 1; }
}

# comes_back HOST OTHER STATUS [START] : expects discovery to make the node of HOST a member again when it starts, first after it
# has left, then after OTHER has removed it while it was down.
comes_back() {
	local h=$1 other=$2 whole=$3 start=${4:-start}
	says "Leave the cluster successfully." ctl "$h" cluster leave
	stop "$h"
	$start "$h"
	all_see "$h $other" "$whole"
	stop "$h"
	says "Remove the node from cluster successfully." ctl "$other" cluster force-leave "$(name_of "$h")"
	$start "$h"
	all_see "$h $other" "$whole"
}

# arrives FROM TO... : expects a message that is published on FROM to reach a subscriber on each host of TO.
arrives() {
	local from=$1 to tag=a/$RANDOM$RANDOM p=()
	shift
	for to in "$@"; do
		on "$to" mosquitto_sub -h "$(mqtt_host "$to")" -t "$tag" -q 1 -C 1 -W 50 >"$DIR/got.$to" &
		p+=($!)
	done
	for to in "$@"; do until_ok 10 routed "$from" "$tag" "$to"; done
	on "$from" mosquitto_pub -h "$(mqtt_host "$from")" -t "$tag" -q 1 -m "from $from"
	wait "${p[@]}" || fail "what was published on $from did not arrive on all of: $*"
	for to in "$@"; do [[ $(cat "$DIR/got.$to") == "from $from" ]] || fail "$to got $(cat "$DIR/got.$to")"; done
	echo "ok: $from reaches $*"
}
routed() { ctl "$1" routes show "$2" | grep -xF "$2 -> $(name_of "$3")" >/dev/null; }
name_of() { sed -n 's/^node\.name *= *//p' "$DIR/$1/etc/emqx.conf" | tail -n 1; }
mqtt_host() { echo "${MQTT_HOST:-127.0.0.1}"; }

# retained HOST TOPIC : prints the payload of the retained message, or nothing after the `patience` of a second.
retained() {
	local patience
	patience 1
	on "$1" mosquitto_sub -h "$(mqtt_host)" -t "$2" -C 1 -W "$patience" 2>/dev/null || true
}
retain() { on "$1" mosquitto_pub -h "$(mqtt_host)" -t "$2" -q 1 -r -m "$3"; }
has_retained() { local got; got=$(retained "$1" "$2"); [[ $got == "$3" ]] || { echo "$1 has $2 = $got"; return 1; }; }
