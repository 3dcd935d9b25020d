#!/usr/bin/env bash
# Test: a small fleet keeps its messages, sessions and presence through an upgrade, kill -9, a replaced node, a full restart and a restore.
# Takes: 150 s
set -euo pipefail
. "$(dirname "$0")/../lab/lib.sh"
. tests/upgrade/lib.sh
OLD=$old NEW=$new BENCH=${BENCH:-$TARGET_DIR/debug/emqx_bench} OUT=$TARGET_DIR/test-logs/upgrade-fleet \
	DEVICES=300 MINUTES=1 INTERVAL=10 SETTINGS= tools/fleet.sh
