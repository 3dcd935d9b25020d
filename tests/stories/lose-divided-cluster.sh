#!/usr/bin/env bash
# Test: the same for twelve session groups on four nodes, of which none has all groups.
# Takes: 120 s
set -euo pipefail
SESSION_GROUPS=12
. "$(dirname "$0")/lib.sh"
story 7
. tests/stories/backups.sh
start_s3
lose_and_restore s3 4
