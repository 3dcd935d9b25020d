#!/usr/bin/env bash
# Test: a message trace has the steps of old and new nodes, and both show them once.
# Takes: 30 s
set -euo pipefail
. "$(dirname "$0")/../stored/lib.sh"
. tests/upgrade/lib.sh
lab 2

install_old_pair
start_pair

way() { api "$1" messages/trace . | grep -oP '"step":"\K(committed|queued|delivered)' | xargs; }

check() {
	local h
	session s1 "away-$stage" -t "t/$stage" -E
	prints 0 api s2 messages/trace .code -d "{\"topic\": \"t/$stage\", \"seconds\": 600}"
	prints "" mqtt pub s2 -t "t/$stage" -m waiting
	comes_to "committed queued" way s1
	prints waiting session s2 "away-$stage" -t none -C 1 -W 60
	for h in s1 s2; do comes_to "committed queued delivered" way $h; done
	prints 0 api s1 messages/trace .code -X DELETE
}
at_each_stage check
