#!/usr/bin/env bash
# Test: the dashboard in a browser: the continuous backup with a gap and a failing target, a whole backup, and the pause after its restore.
# Takes: 50 s
set -euo pipefail
. "$(dirname "$0")/dashboard/lib.sh"
browse backups
