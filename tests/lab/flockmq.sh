#!/usr/bin/env bash
# Test: `flockmq run` serves only loopback, keeps its data in the user's directory, and the commands of its guide print what that shows.
# Takes: 10 s
set -euo pipefail
. "$(dirname "$0")/lib.sh"
. tests/lab/workstation.sh
guide=$PWD/docs/guide/flockmq.md
workstation
mkdir -p "$DIR"/s1/{bin,home,one,two}
cp "$INSTALLATION/bin/emqx" "$DIR/s1/bin/flockmq"
# shell FOLDER COMMAND
shell() { on s1 env -C "$1" -u XDG_DATA_HOME HOME="$DIR/s1/home" PATH="$DIR/s1/bin:$PATH" bash -c "$2"; }
run() {
	shell "$1" 'flockmq run' >"$DIR/run" 2>&1 &
	until_ok 60 grep -q "Ctrl-C stops it" "$DIR/run" || fail "$(cat "$DIR/run")"
}
check() { diff <(printf %s "$2") <(shell two "$1" 2>&1 || true); }

run one
for text in 127.0.0.1:1883 http://127.0.0.1:18083 "$DIR/s1/home/.local/share/emqx"; do says "$text" cat "$DIR/run"; done
sed -n '/^```console/,/^```$/p' "$guide" >"$DIR/page"
run_page "$DIR/page" 4
for plugin in stomp sn coap; do says loaded shell two "flockmq plugins load emqx_$plugin"; done
prints "" on s1 sh -c "ss -Hltun | awk '\$5 !~ /^127\./'"

echo "-- the next run, from another directory, has the data"
kill -INT "$(shell one 'flockmq pid')"
wait $!
run two
says pump-7 shell one 'flockmq users list'
shell one 'flockmq stop'
prints "" find "$DIR"/s1/{one,two} -mindepth 1
