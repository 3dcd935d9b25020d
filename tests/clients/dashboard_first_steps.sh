#!/usr/bin/env bash
# Test: the dashboard in a browser, with the shipped settings: the first steps, and a source of logins in PostgreSQL.
# Takes: 30 s
set -euo pipefail
export AS_SHIPPED=1 ADMIN_PASSWORD=a-new-cluster-1
. "$(dirname "$0")/dashboard/lib.sh"
browse first-steps database
