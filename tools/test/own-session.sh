#!/usr/bin/env bash
# Runs one Rust test in a session of its own, as each script has one. Linux shares the processors between sessions first, so all Rust
# tests together would get the share of one script. A thread of low priority would also wait for the threads of other tests.
# The test gets less than half the share of a script, which runs several nodes under steady traffic. Its share grows with its nodes:
# see tests/it/node.rs.
HAS_OWN_SESSION=1 setsid sh -c '{ echo 4 >/proc/self/autogroup; } 2>/dev/null; exec "$@"' - "$@" &
test=$!
trap 'pkill -TERM -s $test; exit 143' INT TERM HUP
wait $test
