# The steps that make.sh and the tests of stored data share. Sourced; call `lab` first, and set `release`.
#
# Each file in parts/ has pairs of functions: write_NAME lets a release store something, and check_NAME expects it from today's program.
. "$(dirname "${BASH_SOURCE[0]}")/../lab/lib.sh"
for part in tests/stored/parts/*.sh; do . "$part"; done
# The nodes open the data an hour after it was written, whatever the date is. So the same things have expired in each run.
AGE=3600
TEN_DAYS=864000

# is_before RELEASE : succeeds if `release` is earlier than this one.
is_before() { ! printf '%s\n' "$1" "$release" | sort -CV; }

# releases_with NAME : prints the releases that have this archive.
releases_with() { ls tests/stored/*/"$1.tar.xz" | cut -d / -f 3 | sort -V; }

# The control socket is a file, so the command need not enter the host.
ctl() { timeout $COMMAND_LIMIT "$DIR/$1/bin/emqx_ctl" "${@:2}"; }

# pack NAME HOST... : makes the archive of the nodes of these hosts, which have ended.
pack() {
	local h
	for h in "${@:2}"; do
		find "$DIR/$h/etc" -name '*.conf' -exec sed -Ei '/^(#|%|$)/d' {} +
		find "$DIR/$h/data" -type f -exec fallocate --dig-holes {} \; 2>/dev/null || true
	done
	env "${clock[@]}" date +%s >"$DIR/written"
	mkdir -p "tests/stored/$release"
	# A stamp would tell the node that its files are a copy, which they are not in an upgrade.
	XZ_OPT=-9e tar -C "$DIR" --sparse --sort=name --exclude={bin,log,certs,ctl.sock,'*.stamp'} -cJf "tests/stored/$release/$1.tar.xz" written "${@:2}"
	ls -l "tests/stored/$release/$1.tar.xz"
}

# unpack NAME HOST... : gives the hosts today's program, and the etc/ and data/ of the archive.
unpack() {
	local h
	for h in "${@:2}"; do
		rm -rf "${DIR:?}/$h"
		node "$h" "emqx@$h.emqx.io"
		rm -r "$DIR/$h/etc"
	done
	tar -C "$DIR" --no-same-owner -xf "tests/stored/$release/$1.tar.xz"
	set_clock $(($(cat "$DIR/written") + AGE))
}

# set_clock SECONDS : the nodes of `start_all` take this Unix time for the present moment.
set_clock() {
	[[ -e $DIR/clock.so ]] || cc -shared -fPIC -o "$DIR/clock.so" tests/it/wrong_clock.c -ldl
	clock=(LD_PRELOAD="$DIR/clock.so" WRONG_CLOCK=$(($1 - $(date +%s))))
}

# start_all HOST... : starts the nodes at once, as each may wait for the others.
clock=()
start_all() {
	local h starts=()
	for h; do start "$h" "${clock[@]}" & starts+=($!); done
	for h in "${starts[@]}"; do wait "$h" || exit 1; done
}

# crash_all HOST... : kills the nodes at once, so that none notices the end of another.
crash_all() {
	local h pids=()
	for h; do pids+=("$(pid "$h")"); done
	kill -KILL "${pids[@]}"
	for h in "${pids[@]}"; do until_ok 30 gone "$h"; done
}

# mqtt pub|sub HOST OPTION... : runs a client on another host, because acl.conf allows everything to local ones.
login=()
mqtt() { LAB_TIMEOUT=$COMMAND_LIMIT $NET exec cli "mosquitto_$1" -h "$2.emqx.io" -V 5 -q 1 "${login[@]}" "${@:3}" 2>&1; }

# api HOST PATH FILTER CURL_OPTION... : prints the answer of the REST API through a filter of jq.
api() { (cd "$DIR/$1/data" && curl -fsS -m 30 --unix-socket ctl.sock -H 'content-type: application/json' "${@:4}" "http://localhost/api/v4/$2") | jq -cr "$3"; }

# comes_to TEXT CMD... : waits until the command prints exactly this text. `comes_to_say` waits for these words.
comes_to() { until_ok 60 matches "$1" '' "${@:2}" || fail "${*:2} does not come to print: $1"; echo "ok: ${*:2}"; }
comes_to_say() { until_ok 60 matches "$1" '*' "${@:2}" || fail "${*:2} does not come to say: $1"; echo "ok: ${*:2}"; }
matches() {
	local got
	got=$("${@:3}" 2>&1) || true
	[[ $got == $2"$1"$2 ]] || { echo "$got"; sleep 0.2; return 1; }
}

# sorted CMD...
sorted() { "$@" | LC_ALL=C sort; }
lines() { printf '%s\n' "$@"; }
