#!/usr/bin/env bash
# Test: the dashboard in a browser: the tools of lists, drain and rebalance, changes of settings and listeners, causes in Chinese.
# Takes: 125 s
set -euo pipefail
# A drain has no need to move replicated sessions.
SETTINGS="mqtt.session_durability=memory"
# A value of the cluster overrides this line.
SETTINGS+=" mqtt.max_clientid_len=65535"
. "$(dirname "$0")/dashboard/lib.sh"
# The steps about listeners stop a node, so they are last.
browse lists draining settings listeners
