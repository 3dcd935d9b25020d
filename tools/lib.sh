# Functions for the scripts of this project. Sourced from its root.

: "${CARGO:=cargo}"
# The installation that scripts copy for their nodes: see tools/release.sh.
: "${INSTALLATION:=_rel/quick/emqx}"

say() { echo "== $*"; }
die() { echo "${0##*/}: $*" >&2; exit 1; }

# quiet MESSAGE CMD... : prints the command's output only if it fails, followed by the message and the first error in that output.
quiet() {
	local message=$1 out cause
	shift
	out=$(mktemp)
	if ! "$@" >"$out" 2>&1 </dev/null; then
		tail -n 30 "$out" >&2
		cause=$(grep -m 1 -iE '^(E:|error|critical|npm err)' "$out" || tail -n 1 "$out")
		rm -f "$out"
		die "$message: $cause"
	fi
	rm -f "$out"
}

# target_dir : prints cargo's target directory, from CARGO_TARGET_DIR, cargo's settings, or ./target.
target_dir() {
	$CARGO metadata --no-deps --format-version 1 | sed -n 's/.*"target_directory":"\([^"]*\)".*/\1/p'
}

# lean_features : prints cargo's options for a build without the drivers for Kafka, MongoDB and RabbitMQ. It compiles OpenSSL only if the
# system has none.
lean_features() {
	echo --no-default-features
	pkg-config --atleast-version=3 openssl 2>/dev/null || echo --features=vendored-openssl
}

# build_bench OPTION... : builds emqx_bench with the profile of the tests. Naming a test selects the libraries that the tests have built.
build_bench() { $CARGO build --workspace --locked --bin emqx_bench --test allocations "$@" ${JOBS:+-j "$JOBS"}; }

# build_release_bench : builds emqx_bench with all optimisations. Naming the broker too selects the libraries that its release has built.
build_release_bench() { $CARGO build --release --locked -p flockmq -p flockmq-bench --bin emqx_bench ${JOBS:+-j "$JOBS"}; }

# python_with_paho : prints a python3 that has paho-mqtt: the first one on the PATH, or Debian's.
python_with_paho() {
	local p
	for p in python3 /usr/bin/python3; do
		"$p" -c 'import paho.mqtt.client' 2>/dev/null && { echo "$p"; return 0; }
	done
	return 1
}

# patience SECONDS : sets `patience` to the time that a busy machine gets for a wait of that length. With TIMED=1 it gets no more.
patience() { if [[ ${TIMED:-} == 1 ]]; then patience=$1; else patience=$((3 * $1)); fi; }

# until_ok SECONDS CMD... : repeats the command until it succeeds, with that `patience`. On time-out it prints the last output and fails.
# Each attempt starts several programs, so the pause grows from 50 ms to a tenth of the time waited, and at most to POLL_MS_MAX.
until_ok() {
	local patience
	patience "$1"
	local end=$((SECONDS + patience)) began=${EPOCHREALTIME//[.,]/} most=${POLL_MS_MAX:-400} out ms
	shift
	while ! out=$("$@" 2>&1); do
		if ((SECONDS >= end)); then echo "$out" >&2; return 1; fi
		ms=$(((${EPOCHREALTIME//[.,]/} - began) / 10000))
		sleep "$((ms < 50 ? 50 : ms > most ? most : ms))e-3"
	done
}

# no_emqx_variables : clears the variables of the caller that would name or configure the nodes of a script.
no_emqx_variables() {
	local v
	unset WITH_EPMD
	while read -r v; do unset "$v"; done < <(compgen -e | grep '^EMQX_' || true)
}

# set_key FILE KEY VALUE : replaces the line of the key, or adds one.
set_key() {
	local k=${2//./\\.}
	if grep -q "^$k *=" "$1"; then sed -i "s|^$k *=.*|$2 = $3|" "$1"; else echo "$2 = $3" >>"$1"; fi
}

# make_node DIR NAME KEY=VALUE... : copies the release to the directory and sets the node's name and these settings. Unless AS_SHIPPED is
# set, the node admits clients without a login, allows the topics that no rule names, and has the accounts admin:public.
make_node() {
	local to=$1 kv
	mkdir -p "$to/data" "$to/log"
	# A hard link spares the disk a copy of the program, which would delay the syncs of other nodes.
	[[ -n ${LINK_PROGRAM:-} ]] && cp -RPl "$INSTALLATION/bin" "$to/" 2>/dev/null || cp -R "$INSTALLATION/bin" "$to/"
	cp -R "$INSTALLATION/etc" "$to/"
	set_key "$to/etc/emqx.conf" node.name "$2"
	shift 2
	[[ -n ${AS_SHIPPED:-} ]] || set -- allow_anonymous=true acl_nomatch=allow "$@"
	[[ -n ${AS_SHIPPED:-} ]] || set_key "$to/etc/plugins/emqx_dashboard.conf" dashboard.default_user.password public
	[[ -n ${AS_SHIPPED:-} ]] || set_key "$to/etc/plugins/emqx_management.conf" management.default_application.secret public
	for kv in "$@"; do set_key "$to/etc/emqx.conf" "${kv%%=*}" "${kv#*=}"; done
}

# end_node DIR : stops the node of the directory, and kills it if it does not end within 15 s.
end_node() {
	local pid
	pid=$("$1/bin/emqx" pid 2>/dev/null) || return 0
	"$1/bin/emqx" stop >/dev/null 2>&1 || true
	until_ok 15 gone "$pid" || kill -KILL "$pid"
}

# gone PID : succeeds if the process has ended. A zombie has ended once its other threads have, which keep its files and locks.
gone() {
	local stat
	stat=$(cat "/proc/$1/stat" 2>/dev/null) || return 0
	read -ra stat <<<"${stat##*) }"
	[[ ${stat[0]} == Z && ${stat[17]} -le 1 ]] || { echo "pid $1 is still there"; return 1; }
}
