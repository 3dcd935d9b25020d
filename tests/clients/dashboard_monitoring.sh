#!/usr/bin/env bash
# Test: the dashboard in a browser: counters, the editor of rules, back ends, the page of a node, and the history with dead nodes.
# Takes: 130 s
set -euo pipefail
SETTINGS="zone.external.max_mqueue_len=5"
. "$(dirname "$0")/dashboard/lib.sh"
# The steps about the history end a node, so they are last.
browse counters editor back-ends history
