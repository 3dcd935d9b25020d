# Runs containers of the image on the hosts of a lab, as an engine does. Sourced after `lab N`; call `unpack_image` first.

# unpack_image [OPTION] : builds the image with tools/image.sh.
unpack_image() {
	local archive
	own_image_storage
	archive=$(tools/image.sh "$@" "$DIR")
	mkdir -p "$DIR/image/root"
	tar -xf "$archive" -C "$DIR/image"
	tar -xf "$DIR"/image/*.tar -C "$DIR/image/root"
}

# container NAME HOST SERVICE : runs a container on the host; SERVICE is JSON in the words of compose.yaml.
declare -A containers
container() {
	mkdir -p "$DIR/$1"
	$NET exec "$2" unshare --mount --uts --ipc --pid --fork --kill-child \
		/usr/bin/python3 tests/install/container.py "$DIR/image" "$DIR/$1" "$3" >"$DIR/$1/said" 2>&1 &
	containers[$1]=$!
}
# inside NAME COMMAND... : does what `docker exec` does.
inside() { local name=$1; shift; "$DIR/$name/exec" "$@"; }
said() { grep -qF "$2" "$DIR/$1/said" || { cat "$DIR/$1/said"; return 1; }; }
healthy() { "$DIR/$1/health"; }
# serve NAME... : waits until the nodes take clients. The health check passes before that.
serve() { local name; for name; do until_ok 30 said "$name" "is running now!" || fail "$name does not serve"; done; }
# ends NAME CODE WORDS : waits for the end of the container, and expects this exit code and these words.
ends() {
	local rc=0
	wait "${containers[$1]}" || rc=$?
	[[ $rc == "$2" ]] || fail "$1 ended with $rc, not $2: $(cat "$DIR/$1/said")"
	said "$1" "$3" || fail "$1 did not say: $3"
	echo "ok: $1 ends with $2 and says: $3"
}
# stops NAME : does what `docker stop` does. A node that ends by the signal itself has the exit code 143.
stops() { kill -TERM "$(cat "$DIR/$1/pid")"; ends "$1" 0 "is running now!"; }
# passes NAME FROM TO : sends a message from one host to a client of another; NAME is the container on FROM.
passes() {
	local topic=t/$RANDOM client
	$NET exec cli mosquitto_sub -h "$($NET addr "$3")" -t "$topic" -q 1 -C 1 -W 60 >"$DIR/got" &
	client=$!
	until_ok 10 has_route "$1" "$topic" || fail "no route from $2 to $3"
	$NET exec cli mosquitto_pub -h "$($NET addr "$2")" -t "$topic" -q 1 -m "$topic"
	wait "$client" && [[ $(cat "$DIR/got") == "$topic" ]] || fail "no message from $2 to $3"
	echo "ok: a message from $2 to $3"
}
has_route() { inside "$1" emqx_ctl routes show "$2" | grep -F "$2 -> "; }
