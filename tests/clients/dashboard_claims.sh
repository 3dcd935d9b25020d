#!/usr/bin/env bash
# Test: the dashboard in a browser: its questions and confirmations agree with what clients then see.
# Takes: 40 s
set -euo pipefail
. "$(dirname "$0")/dashboard/lib.sh"
browse claims
