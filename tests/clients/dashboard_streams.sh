#!/usr/bin/env bash
# Test: the dashboard in a browser: a stream is created, and shows and plots a topic; a queue is declared, and its dead letter resent.
# Takes: 30 s
set -euo pipefail
. "$(dirname "$0")/dashboard/lib.sh"
browse streams
