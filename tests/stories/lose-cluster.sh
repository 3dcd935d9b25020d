#!/usr/bin/env bash
# Test: all disks of a cluster are lost under traffic. Its continuous backup, in a directory and in S3, has all up to 5 s before.
# Takes: 120 s
set -euo pipefail
COOKIE=
. "$(dirname "$0")/lib.sh"
story 6
. tests/stories/backups.sh
lose_and_restore directory 3
start_s3
lose_and_restore s3 3
