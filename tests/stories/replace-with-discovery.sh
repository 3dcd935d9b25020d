#!/usr/bin/env bash
# Test: machines with empty disks find their cluster, and acknowledge nothing while their seeds are out of reach.
# Takes: 35 s
set -euo pipefail
. "$(dirname "$0")/lib.sh"
story 3
use_seeds s1 s2 s3
install_nodes s1 s2 s3

step "the first node of a new cluster cannot know that it is the first"
unplug s2 s3
start_nodes s1
expect_trouble sessions_not_founded s1
says "begins the replicated sessions" ctl s1 durable found
begin_traffic
clients archive away
plug s2 s3
start_nodes s2 s3
await_health

step "a new machine replaces s1"
lose s1
install_nodes s1
plug s1
start_nodes s1
await_health
clients settle

step "a new machine replaces s2, and only the clients reach it"
kill_nodes s2
install_nodes s2
$NET partition s2 s1,s3
clients ready off
start_nodes s2
expect_refusal s2 plant/state
expect_trouble sessions_not_founded s2
is_unready s2
clients ready on
clients settle

step "the network is mended"
$NET heal
end_traffic messages_refused
