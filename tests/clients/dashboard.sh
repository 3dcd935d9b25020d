#!/usr/bin/env bash
# Test: the dashboard in a browser: every page at three widths, accessibility, and what an operator does with it.
# Takes: 320 s
set -euo pipefail
SETTINGS="listener.ws.external.mqtt_path=/devices zone.external.max_mqueue_len=20 zone.external.max_mqueue_bytes=4MB module.slow_subs.threshold=100ms"
# One step shows the pages without a quorum.
SETTINGS+=" mqtt.session_alone_after=off"
. "$(dirname "$0")/dashboard/lib.sh"
# The steps about the cluster end a node, so they are last.
browse pages clients access messages rules sinks accounts node cluster
