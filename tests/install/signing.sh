#!/usr/bin/env bash
# Test: tools/dist.sh signs with the user's key and names the user's address; without them it signs nothing and names none.
# Takes: 15 s
set -euo pipefail
cd "$(dirname "$0")/../.."
fail() { echo "FAILED: $*" >&2; exit 1; }
dir=$(mktemp -d)
export GNUPGHOME=$dir/keys INSTALLATION=$dir/program
unset SIGNING_KEY MAINTAINER
trap 'gpgconf --kill gpg-agent; rm -rf "$dir"' EXIT
mkdir -m 700 "$GNUPGHOME"
mkdir -p "$INSTALLATION/bin" "$dir/tree/tools"

# The scripts run in a tree of their own, with stand-ins for the program and the images.
cc -x c -o "$INSTALLATION/bin/emqx" - <<END
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
int main(int count, char **words) {
	puts("FlockMQ $(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml) (development)");
	return count == 3 && !strcmp(words[1], "init") && mkdir(words[2], 0755);
}
END
ln -s emqx "$INSTALLATION/bin/emqx_ctl"
ln -s "$PWD"/{.git,deploy,docs,release,LICENSE} "$dir/tree/"
cp CHANGELOG.md "$dir/tree/"
cp tools/{dist,lib,packages,sign}.sh "$dir/tree/tools/"
cd "$dir/tree"
printf '#!/bin/bash\ntouch "${@: -1}/flockmq-image.tar"\n' >tools/image.sh
chmod +x tools/image.sh

echo "-- without a key"
tools/dist.sh out >/dev/null
[[ $(ls out) != *.asc* && $(dpkg-deb --field out/*.deb Maintainer) != *@* ]] || fail "a signature or an address appeared"

echo "-- bad input is refused, and the last release stays"
maintainer="Ann O'Neil <ann@example.org>"
gpg --quiet --batch --passphrase '' --quick-generate-key "$maintainer" rsa2048 sign
gpg --quiet --batch --passphrase '' --quick-generate-key "Bob <bob@example.org>" ed25519 sign
for bad in SIGNING_KEY=nobody SIGNING_KEY=example.org MAINTAINER=Ann; do
	! said=$(env $bad tools/dist.sh out 2>&1) && [[ $said == *"${bad%=*} must"* ]] || fail "$bad: $said"
done
(cd out && sha256sum --check --quiet SHA256SUMS)

echo "-- with a key"
SIGNING_KEY=ann@example.org MAINTAINER=$maintainer tools/dist.sh out >/dev/null
cd out
sha256sum --check --quiet SHA256SUMS
gpg --dearmor <signing-key.asc >"$dir/public.gpg"
for file in SHA256SUMS *.deb; do gpgv --quiet --keyring "$dir/public.gpg" "$file.asc" "$file"; done
rpm --dbpath "$dir/rpm" --import signing-key.asc
[[ $(rpm --dbpath "$dir/rpm" --checksig ./*.rpm) == *"signatures OK" ]] || fail "the rpm package is not signed"
[[ $(rpm --dbpath "$dir/rpm" -qp --qf '%{PACKAGER}' ./*.rpm) == "$maintainer" ]] || fail "the rpm package has no packager"
[[ $(dpkg-deb --field ./*.deb Maintainer) == "$maintainer" ]] || fail "the Debian package has no maintainer"
