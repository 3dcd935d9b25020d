#!/usr/bin/env bash
# Looks for security advisories about the dependencies, if their database can be reached.
set -euo pipefail
cd "$(dirname "$0")/.."
. tools/lib.sh
if said=$(GIT_TERMINAL_PROMPT=0 timeout 120 $CARGO deny --locked fetch db 2>&1); then
	$CARGO deny --locked check advisories
else
	say "advisories are NOT checked, as their database cannot be fetched: $(grep . <<<"${said:-no answer in 120 s}" | tail -n 1)"
fi
