#!/usr/bin/env bash
# Test: streams, declared queues, schemas and sets of `apply` work in a mixed cluster, through the upgrade and on the way back.
# Takes: 50 s
set -euo pipefail
. "$(dirname "$0")/../stored/lib.sh"
. tests/upgrade/lib.sh
lab 2

install_old_pair
start_pair
write_declared
readings 3 4

check() {
	local h
	says "" ctl s1 streams create "brief-$stage" "brief/$stage"
	prints "" as_keeper mqtt pub s2 -t "brief/$stage" -m kept
	for h in s1 s2; do comes_to kept as_keeper mqtt sub $h -t "\$stream/brief-$stage@earliest" -C 1 -W 5; done
	says ok ctl s2 streams update "brief-$stage" --max-age 1h --max-bytes 1GB
	for h in s1 s2; do ! ctl $h streams delete "brief-$stage" || fail "$h has deleted a message unasked"; done
	says ok ctl s2 streams delete "brief-$stage" --yes
	for h in s1 s2; do check_declarations $h; done
}
at_each_stage check
check_declared s2
check_set s1
