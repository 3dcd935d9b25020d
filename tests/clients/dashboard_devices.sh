#!/usr/bin/env bash
# Test: the dashboard in a browser: the devices and when they were last seen.
# Takes: 15 s
set -euo pipefail
. "$(dirname "$0")/dashboard/lib.sh"
browse devices
