#!/usr/bin/env bash
# Test: a node of an earlier release replicates and serves a session with a subscription by an operator, which outlasts its upgrade and the way back.
# Takes: 25 s
set -euo pipefail
. "$(dirname "$0")/../stories/lib.sh"
. tests/upgrade/lib.sh
story 2
INSTALLATION=$old cluster s1 s2

# replace_program HOST INSTALLATION
replace_program() {
	stop_nodes "$1"
	cp --remove-destination "$2/bin/emqx" "$DIR/$1/bin/"
	start_nodes "$1"
	await_listeners "$1"
}
device() { mqtt sub "$1" -i pump -c -x 600 -q 1 -t own "${@:2}"; }
# gets HOST TEXT
gets() {
	eventually mqtt pub s1 -q 1 -t commands -m "$2"
	says "$2" device "$1" -C 1 -W 20
}

step "the new node makes the subscription"
replace_program s1 "$new"
eventually device s1 -E
eventually shows ok ctl s1 subscriptions add pump commands 1
gets s1 first

step "the old node serves the session"
gets s2 second

step "its data has the assignment after its upgrade"
replace_program s2 "$new"
says ok ctl s2 acl add clientid pump commands sub deny
gets s2 third

step "and after the way back"
replace_program s2 "$old"
gets s2 fourth
