#!/usr/bin/env bash
# Test: a cluster of an earlier release with twelve session groups is upgraded node by node, and goes back.
# Takes: 60 s
set -euo pipefail
SESSION_GROUPS=12
. "$(dirname "$0")/traffic.sh"
