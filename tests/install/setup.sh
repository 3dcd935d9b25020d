#!/usr/bin/env bash
# Test: tools/setup.sh waits while another program has locked apt, and names the real cause of a failure.
# Takes: 10 s
set -euo pipefail
cd "$(dirname "$0")/../.."
[[ $(id -u) == 0 ]] || { echo "needs root"; exit 77; }
dir=$(mktemp -d "${TARGET_DIR:-target}/setup.XXXXXX")
trap 'rm -rf "$dir"' EXIT
fail() { echo "FAILED: $*"; exit 1; }

# A machine without packages. Each call of its apt-get fails with the next line of `errors`, and succeeds on an empty one.
printf '#!/bin/sh\nexit 1\n' >"$dir/dpkg"
cat >"$dir/apt-get" <<T
#!/bin/sh
error=\$(head -n 1 "$dir/errors")
sed -i 1d "$dir/errors"
[ -z "\$error" ] || { echo "\$error" >&2; exit 100; }
T
chmod +x "$dir"/*
setup() { printf '%s\n' "$@" >"$dir/errors"; PATH=$dir:$PATH tools/setup.sh packages 2>&1; }
locked() { echo "E: Could not get lock $1. It is held by process 7 (unattended-upgr)"; }

said=$(setup "$(locked /var/lib/apt/lists/lock)" "" "$(locked /var/lib/dpkg/lock-frontend)" "$(locked /var/cache/apt/archives/lock)") || fail "$said"
[[ $said == *"waiting"*"unattended-upgr"* && ! -s $dir/errors ]] || fail "it did not wait: $said"
said=$(setup "E: The repository 'file:/old stable Release' does not have a Release file.") || fail "one dead source ends it: $said"
for cause in "E: You don't have enough free space in /var/cache/apt/archives/." "E: Unable to locate package rpm" \
	"E: dpkg was interrupted, you must manually run 'dpkg --configure -a' to correct the problem."; do
	! said=$(setup "" "$cause") || fail "success despite: $cause"
	[[ $(tail -n 1 <<<"$said") == *"$cause" && $said != *network* ]] || fail "$said"
done
