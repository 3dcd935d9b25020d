#!/usr/bin/env bash
# Test: a machine is replaced by one with an empty disk. It refuses clients until the operator has joined it.
# Takes: 45 s
set -euo pipefail
. "$(dirname "$0")/lib.sh"
story 3
cluster s1 s2 s3
begin_traffic
clients archive away

step "the host s3 dies"
lose s3
expect_trouble partition s1 s2
clients settle

step "a new machine gets its name and address"
settings+=(cluster.join_wait=5s) # the default
install_nodes s3
plug s3
start_nodes s3
expect_refusal s3 plant/state
expect_trouble node_not_joined s3
is_unready s3

step "clients that ignore /ready get no acknowledgement from it"
clients ready off
expect_refusal s3 plant/state
clients settle
clients ready on

step "it joins"
says "Join the cluster successfully." ctl s3 cluster join "$(name_of s1)"
end_traffic messages_refused
