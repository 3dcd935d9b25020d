#!/usr/bin/env bash
# Test: the image under Docker: health check, volumes, users, signals and exit status.
# Takes: 300 s
set -euo pipefail
. "$(dirname "$0")/lib.sh"
. tests/containers/engines.sh
sandbox
start_docker
try_image docker
