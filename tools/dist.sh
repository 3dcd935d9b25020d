#!/usr/bin/env bash
# Makes all files of a release from $INSTALLATION: archive, packages, container images, Helm chart and checksums.
#
# Usage: tools/dist.sh [FOLDER]     FOLDER is _rel/dist by default
#
# SIGNING_KEY names a key of GnuPG that signs the files, and MAINTAINER='Name <user@host>' the maintainer of the packages.
set -euo pipefail
cd "$(dirname "$0")/.."
. tools/lib.sh
read -r _ version built < <("$INSTALLATION/bin/emqx" versions) || die "there is no program in $INSTALLATION: make release"
tag=$(git describe --exact-match --tags --match 'v*' 2>/dev/null || true)
[[ -z $tag || $tag == "v$version" ]] || die "the tag is $tag, but Cargo.toml has version $version"
[[ -z $tag || $built == *development* || $built == "(commit $(git rev-parse --short=12 HEAD))" ]] ||
	die "the program is not from $tag but from $built: make release"
tools/sign.sh --check
out=$(realpath -m "${1:-_rel/dist}")
rm -rf "$out"
mkdir -p "$out"

# `emqx init` writes a whole installation, without data of a node that ran here.
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
"$INSTALLATION/bin/emqx" init "$work/emqx" >/dev/null
cp LICENSE deploy/NOTICES.txt CHANGELOG.md docs/guide/upgrade-0.6.md "$work/emqx/"
# A development build is large, and only tests unpack it.
level=6
[[ $built != *development* ]] || level=1
archive() { tar --sort=name --owner=0 --group=0 --numeric-owner --mtime="@$(git log -1 --format=%ct)" -C "$1" -c "$2" | gzip -$level; }
archive "$work" emqx >"$out/flockmq-$version-linux-$(uname -m).tar.gz"
archive deploy/helm emqx >"$out/emqx-$version-chart.tgz"
tools/packages.sh "$out" >/dev/null
tools/image.sh "$out" >/dev/null
tools/image.sh --emqx5 "$out" >/dev/null
gzip -$level -f "$out"/flockmq-*.tar
tools/sign.sh "$out"
ls -lh "$out"
