#!/usr/bin/env bash
# Test: the dashboard in a browser: streams with their history and plots, declared queues with jobs and dead letters, and schemas.
# Takes: 60 s
set -euo pipefail
. "$(dirname "$0")/dashboard/lib.sh"
browse streams stream-history schemas
