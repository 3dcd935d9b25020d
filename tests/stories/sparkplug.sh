#!/usr/bin/env bash
# Test: the metrics of a real Sparkplug client reach PostgreSQL with names and signs, also after crashes and a new birth.
# Takes: 30 s
set -euo pipefail
. "$(dirname "$0")/lib.sh"
. tools/lib.sh
export NODE_PATH=$(target_dir)/clients/sparkplug/node_modules
[[ -d /usr/lib/postgresql && -d $NODE_PATH ]] || skip "needs PostgreSQL and the package sparkplug-client"
. tests/lab/chaos/sink.sh
story 3
trap 'end_story; rm -rf "$sink_dir"' EXIT
install_nodes s1 s2 s3
form_cluster s1 s2 s3
make_database

step "the commands of the guide"
example() { sed -n "/^## Sparkplug/,/^## Values/{/^\`\`\`$1\$/,/^\`\`\`\$/{/^\`\`\`/!p}}" docs/guide/payloads.md; }
sql "$(example sql)"
flockmq() { ctl s1 "$@"; }
eval "$(example sh | sed "s/db.example.com:5432/$(sink_address)/")"

has_rows() { (($(sql "SELECT count(*) FROM metrics WHERE value = '$1'") >= 20)); }
# edge HOST ROUND [BIRTHS] : sends data until it has arrived.
edge() {
	$NET exec cli "$(type -P node)" tests/stories/sparkplug.js "$1.emqx.io" "${@:2}" &
	local pid=$!
	eventually has_rows "$2"
	kill $pid
	wait $pid
}
edge s1 first births

step "its node is killed"
kill_nodes s1
edge s2 second

step "all nodes are killed"
kill_nodes s2 s3
start_nodes s1 s2 s3
await_health
edge s1 third

step "a new birth has other aliases"
edge s3 fourth renumbered
prints "Fan/Celsius=-40 Oven/Celsius=21.37 Oven/Offset=-7 Oven/Open=true Round= Round=first Round=fourth Round=second Round=third" \
	sql "SELECT string_agg(DISTINCT concat(name, '=', value), ' ') FROM metrics WHERE name IS DISTINCT FROM 'bdSeq'"
prints 0 sql "SELECT count(*) FROM metrics WHERE time IS NULL"
expect_no_crash
