#!/usr/bin/env bash
# Test: the dashboard in a browser, on three nodes: the messages of a client and of a shared group are listed and saved.
# Takes: 40 s
set -euo pipefail
NODE_COUNT=3
# One step waits until no alarm is left, and other tests keep the processors busy.
SETTINGS="os_mon.cpu_check_interval=1h"
# The default follows the disk.
SETTINGS+=" zone.external.max_mqueue_bytes=1GB"
. "$(dirname "$0")/dashboard/lib.sh"
browse queues
