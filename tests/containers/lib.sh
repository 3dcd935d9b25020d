# The steps that the tests with real containers share. Sourced; call `sandbox` first.
SCRIPT=$(realpath "$0")
. "$(dirname "${BASH_SOURCE[0]}")/../lab/lib.sh"
: "${BENCH:=$TARGET_DIR/debug/emqx_bench}" "${PATIENCE:=300}"
PATH=$TARGET_DIR/containers/bin:$PATH
DIR=${SANDBOX_DIR:-$DIR}

# sandbox [COMMIT] : builds the image in $DIR/new, with the options in $IMAGE_OPTION,
# and that of the release in $DIR/old. Then runs the test again in sandbox.sh, where
# this function returns at once.
sandbox() {
	[[ -z ${SANDBOX_DIR:-} ]] || return 0
	[[ $(id -u) == 0 ]] || skip "needs root to make namespaces and cgroups"
	[[ -x $TARGET_DIR/containers/bin/kubelet ]] || die "needs micromamba, and then: tools/setup.sh containers"
	trap end_sandbox EXIT
	trap 'exit 130' INT TERM
	mkdir -p "$DIR"/{logs,new,old} "$TARGET_DIR/images"
	own_image_storage
	build_image . new
	if (($#)); then
		git cat-file -e "$1^{commit}" 2>/dev/null || skip "this clone does not have the commit $1"
		git archive "$1" deploy tools LICENSE | tar -xC "$DIR/old"
		INSTALLATION=$(tools/released.sh "$1") SOURCE_DATE_EPOCH=0 build_image "$DIR/old" old
	fi
	tests/containers/sandbox.sh "$DIR" env SANDBOX_DIR="$DIR" TARGET_DIR="$TARGET_DIR" BENCH="$BENCH" PATIENCE="$PATIENCE" "$SCRIPT"
	exit
}

# build_image SOURCE NAME : puts the image of a source tree and $INSTALLATION into $DIR/NAME. The next tests reuse it.
build_image() (
	kept=$TARGET_DIR/images/$2${IMAGE_OPTION:-}
	sum=$(cat "$INSTALLATION/bin/emqx" "$1"/tools/image.sh $(find "$1/deploy/image" -type f | sort) | cksum)
	exec 9>"$kept.lock"
	flock 9
	if [[ $(cat "$kept/sum" 2>/dev/null) != "$sum" ]]; then
		rm -rf "$kept"
		"$1/tools/image.sh" ${IMAGE_OPTION:-} "$kept"
		echo "$sum" >"$kept/sum"
	fi
	ln "$kept"/*.tar "$DIR/$2/"
)

end_sandbox() {
	local evidence
	evidence=$TARGET_DIR/test-logs/containers-$(basename "$SCRIPT" .sh)
	rm -rf "$evidence"
	mkdir -p "${evidence%/*}"
	mv "$DIR/logs" "$evidence"
	rm -rf "$DIR"
}

step() { echo "-- $* (at $(date +%T))"; }

# daemon PROGRAM ARGUMENT... : runs it until the sandbox ends.
daemon() { "$@" >"$DIR/logs/$1.log" 2>&1 </dev/null & }

# patiently CMD... : waits until the command succeeds. Each attempt starts large programs, so it makes one a second.
patiently() { until_ok "$PATIENCE" or_pause "$@" || fail "still not so after $PATIENCE s: $*"; }
or_pause() { "$@" || { sleep 1; return 1; }; }

# start_containerd : starts the container runtime of Docker and of the kubelet.
start_containerd() {
	daemon containerd --config tests/containers/containerd.toml
	patiently ctr version
}

# begin_traffic ADDRESSES : persistent clients send each other QoS 1 messages. Some stay away until `end_traffic`.
begin_traffic() {
	rm -f "$DIR"/{commands,answers}
	mkfifo "$DIR"/{commands,answers}
	"$BENCH" devices --host "$1" --count 150 --absent 30 --rate 30 --patience "$PATIENCE" --prefix "at$SECONDS" <"$DIR/commands" >"$DIR/answers" &
	traffic=$!
	exec {commands}>"$DIR/commands" {answers}<"$DIR/answers"
	await_clients
}
await_clients() { local said; read -r said <&"$answers" && [[ $said == ready ]] || fail "the clients cannot connect: $said"; }

# settle : waits until all clients are connected again.
settle() { echo >&"$commands"; await_clients; }

# end_traffic : the absent clients return, and nothing may be missing. Sets `totals` to the counts, in JSON.
end_traffic() {
	exec {commands}>&-
	totals=$(tail -n 1 <&"$answers")
	wait "$traffic" || fail "sessions or acknowledged messages are lost or out of order: $totals"
	jq -e '.acknowledged > 0 and .reconnects > 0' <<<"$totals" >/dev/null || fail "the clients have met no restart: $totals"
	echo "ok: $totals"
}
expect_no_wills() { [[ $(jq .wills <<<"$totals") == 0 ]] || fail "clients have returned, but their wills were published"; }

# leave_messages HOST : queues messages for an absent device. `expect_messages HOST` fetches them.
leave_messages() { device "$1" -E; seq 500 | mosquitto_pub -h "$1" -q 1 -t orders -l; }
expect_messages() {
	[[ $(device "$1" -C 500) == "$(seq 500)" ]] || fail "the device lacks messages"
	echo "ok: the device has its messages"
}
device() { mosquitto_sub -i device -c -q 1 -t orders -W "$PATIENCE" -h "$@"; }

# counts_running N CMD... : succeeds if the node that the command enters lists N running members.
counts_running() { [[ $("${@:2}" emqx_ctl cluster status | head -n 1 | tee /dev/stderr | tr -cd @ | wc -c) == "$1" ]]; }
