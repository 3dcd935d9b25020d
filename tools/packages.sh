#!/usr/bin/env bash
# Packs the program of an installation ($INSTALLATION) for Debian and Red Hat. The configuration is that of release/etc with the
# paths of a package.
#
# Usage: tools/packages.sh [DIR]     The packages go to DIR, otherwise to _rel/packages.
#
# MAINTAINER='Name <user@host>' names their maintainer. Without it they have no address.
set -euo pipefail
cd "$(dirname "$0")/.."
. tools/lib.sh
read -r _ version built < <("$INSTALLATION/bin/emqx" versions) || die "there is no program in $INSTALLATION: make release"
# A package has the same bytes each time it is made from a commit.
SOURCE_DATE_EPOCH=$(git log -1 --format=%ct 2>/dev/null || date +%s)
export SOURCE_DATE_EPOCH
umask 022
# A development build is large, and only tests install it.
deb_options=() rpm_options=()
[[ $built != *development* ]] || deb_options=(-Zgzip -z1) rpm_options=(--define "_binary_payload w1.gzdio")
SIGNING_KEY='' tools/sign.sh --check
[[ -z ${MAINTAINER:-} ]] || rpm_options+=(--define "packager $MAINTAINER")
out=$(realpath -m "${1:-_rel/packages}")
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
tree=$work/tree doc=$work/tree/usr/share/doc/emqx maintainer=${MAINTAINER:-FlockMQ <>}
mkdir -p "$out" "$tree"/usr/{bin,lib/emqx/bin,lib/systemd/system} "$tree/usr/share/emqx" "$doc"

# The program finds its files from its own path, so their places are links there.
strip -o "$tree/usr/lib/emqx/bin/emqx" "$INSTALLATION/bin/emqx"
ln -s emqx "$tree/usr/lib/emqx/bin/emqx_ctl"
ln -s emqx "$tree/usr/lib/emqx/bin/flockmq"
ln -s /etc/emqx "$tree/usr/lib/emqx/etc"
ln -s /var/lib/emqx "$tree/usr/lib/emqx/data"
ln -s /var/log/emqx "$tree/usr/lib/emqx/log"
install -m 755 deploy/packages/emqx.sh "$tree/usr/bin/emqx"
ln -s emqx "$tree/usr/bin/flockmq"
ln -s ../lib/emqx/bin/emqx_ctl "$tree/usr/bin/emqx_ctl"
install -m 644 deploy/packages/emqx.service "$tree/usr/lib/systemd/system/"
cp -R release/etc "$tree/usr/share/emqx/etc"
find "$tree/usr/share/emqx/etc" -type f -exec sed -Ei \
	-e 's#((= |")etc)/#\2/etc/emqx/#; s#= data(/|$)#= /var/lib/emqx\1#; s#= log(/|$)#= /var/log/emqx\1#' {} +
printf '\n## The paths of the package.\n%s\n%s\n%s\n%s\n' "node.data_dir = /var/lib/emqx" "log.dir = /var/log/emqx" \
	"acl_file = /etc/emqx/acl.conf" "plugins.etc_dir = /etc/emqx/plugins/" >>"$tree/usr/share/emqx/etc/emqx.conf"

# page NAME : a manual page with the usage of the command.
page() {
	mkdir -p "$tree/usr/share/man/man1"
	{
		printf '.TH %s 1 "" "FlockMQ %s"\n.SH NAME\n%s \\- command of the MQTT broker FlockMQ\n.SH USAGE\n.nf\n' "${1^^}" "$version" "$1"
		"$tree/usr/lib/emqx/bin/$1" help | sed 's/[\\-]/\\&/g; s/^[.'"'"']/\\\&&/'
	} | gzip -9nc >"$tree/usr/share/man/man1/$1.1.gz"
}

deb() {
	local arch depends
	arch=$(dpkg --print-architecture)
	mkdir -p "$tree/DEBIAN" "$work/debian"
	touch "$work/debian/control"
	depends=$(cd "$work" && dpkg-shlibdeps -O "$tree/usr/lib/emqx/bin/emqx" | sed -n 's/^shlibs:Depends=//p')
	cat >"$doc/copyright" <<-T
	Format: https://www.debian.org/doc/packaging-manuals/copyright-format/1.0/
	Upstream-Name: FlockMQ

	Files: *
	Copyright: 2026 The authors of FlockMQ
	License: Apache-2.0
	 The text of the licence is in /usr/share/common-licenses/Apache-2.0.
	T
	gzip -9nc <<-T >"$doc/changelog.gz"
	emqx (1:$version) stable; urgency=medium

	  * CHANGELOG.md.gz has the changes.

	 -- $maintainer  $(date -R -u -d "@$SOURCE_DATE_EPOCH")
	T
	install -m 755 deploy/packages/deb/* "$tree/DEBIAN/"
	# The epoch makes this version newer than EMQ X's, so apt replaces EMQ X, and EMQ X's repository does not replace this.
	cat >"$tree/DEBIAN/control" <<-T
	Package: emqx
	Version: 1:$version
	Architecture: $arch
	Maintainer: ${maintainer% <>}
	Installed-Size: $(du -sk --exclude=DEBIAN "$tree" | cut -f1)
	Depends: adduser, $depends
	Recommends: ca-certificates
	Conflicts: emqx-edge, emqx-ee, emqx-enterprise
	Section: net
	Priority: optional
	Description: MQTT broker that runs as a cluster
	 FlockMQ is a broker for MQTT 3.1, 3.1.1 and 5.0 that runs as a cluster. It is
	 operated like EMQ X 4.4, with the same commands, settings and ports.
	T
	(cd "$tree" && find usr -type f -exec md5sum {} + >DEBIAN/md5sums)
	dpkg-deb "${deb_options[@]}" --root-owner-group --build "$tree" "$out/emqx_${version}_$arch.deb"
	rm -r "$tree/DEBIAN"
}

rpm() {
	mkdir -p "$tree"/etc "$tree"/var/{lib,log}/emqx
	mv "$tree/usr/share/emqx/etc" "$tree/etc/emqx"
	rmdir "$tree/usr/share/emqx"
	mv "$tree"/usr/share/zsh/{vendor-completions,site-functions}
	cp LICENSE "$doc/copyright"
	rm "$doc/changelog.gz"
	# Debian's rules want these links to be absolute.
	rpmbuild -bb --quiet "${rpm_options[@]}" --define "_topdir $work" --define "version $version" --define "tree $tree" deploy/packages/emqx.spec \
		2> >(grep -v "^warning: absolute symlink" >&2)
	cp "$work"/RPMS/*/*.rpm "$out/"
}

gzip -9nc CHANGELOG.md >"$doc/CHANGELOG.md.gz"
gzip -9nc docs/guide/upgrade-0.6.md >"$doc/upgrade-0.6.md.gz"
gzip -9nc deploy/NOTICES.txt >"$doc/NOTICES.txt.gz"
page emqx
page emqx_ctl
page flockmq
for shell in bash:bash-completion/completions/flockmq zsh:zsh/vendor-completions/_flockmq fish:fish/vendor_completions.d/flockmq.fish; do
	"$tree/usr/lib/emqx/bin/flockmq" completions "${shell%%:*}" | install -D -m 644 /dev/stdin "$tree/usr/share/${shell#*:}"
done
deb
rpm
ls "$out"/*
