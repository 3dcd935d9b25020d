#!/usr/bin/env bash
# Makes the container image flockmq:VERSION from the program of $INSTALLATION: in buildah's storage, where podman finds it, and as
# an archive for `docker load` and `podman load`, whose path it prints.
#
# Usage: tools/image.sh [--emqx5] [FOLDER]     FOLDER gets the archive: _rel/image by default
#        --emqx5 makes flockmq:VERSION-emqx5, which replaces the image of EMQX 5 and also has bash and curl.
#        IMAGE_MB=n refuses an image of more than n MB, except for that one.
#
# The root has the C library, BusyBox, the certificate authorities and the time zones of this host's Debian release, and no package
# manager. The same packages and the same program make the same layer.
set -euo pipefail
shopt -s nullglob
cd "$(dirname "$0")/.."
. tools/lib.sh
umask 022
suffix=
[[ ${1:-} != --emqx5 ]] || { suffix=-emqx5 IMAGE_MB=; shift; }
to=${1:-_rel/image}
[[ ${IMAGE_MB:-} =~ ^[0-9]*$ ]] || die "IMAGE_MB must be a whole number of megabytes, such as 60"
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
read -r _ version built < <("$INSTALLATION/bin/emqx" versions) || die "there is no program in $INSTALLATION: make release"

# The licence of libgcc-s1 is in another package, whose name has the version of the compiler.
packages=(base-files libc6 libgcc-s1 "$(basename "$(readlink /usr/share/doc/libgcc-s1)")" busybox-static ca-certificates tzdata)
# A build without the default features links the OpenSSL of the system.
mapfile -t libraries < <(ldd "$INSTALLATION/bin/emqx" | awk '/lib(ssl|crypto)\./ { print $1 }')
((${#libraries[@]} == 0)) || packages+=(libssl3)
if [[ -n $suffix ]]; then
	mapfile -t libraries < <(ldd /bin/bash /usr/bin/curl "$INSTALLATION/bin/emqx" | awk '/=>/ { print $1 }' | sort -u)
	owners=$(dpkg --search "${libraries[@]/#/*lib/$(uname -m)-linux-gnu/}" | cut -d : -f 1)
	mapfile -t packages < <(printf '%s\n' "${packages[@]}" bash curl "$owners" | sort -u)
fi
mkdir -p "$dir"/{deb,debian,root/var/lib/dpkg/status.d}
(cd "$dir/deb" && quiet "apt-get could not download ${packages[*]}" apt-get download "${packages[@]}")
for deb in "$dir"/deb/*.deb; do
	dpkg-deb -x "$deb" "$dir/debian"
	# Scanners for vulnerabilities read here what the image contains.
	dpkg-deb -f "$deb" >"$dir/root/var/lib/dpkg/status.d/$(dpkg-deb -f "$deb" Package)"
done
(
	cd "$dir/debian"
	cp -a --parents bin/busybox etc/os-release usr/lib/os-release tmp usr/share/{common-licenses,zoneinfo} usr/share/doc/*/copyright \
		lib*/ld-* lib/*/{ld-,libc.,libm.,libgcc_s.,libdl.,librt.,libpthread.,libresolv.,libnss_dns.,libnss_files.}* "$dir/root"
	for library in "${libraries[@]}"; do
		# A library is a link to a file with its full version.
		file=$(find . -name "$library" -path '*-linux-*' -print -quit)
		for file in "$file" "$(realpath --relative-to . "$file")"; do cp -a --parents "$file" "$dir/root"; done
	done
	[[ -z $suffix ]] || cp -a $(find bin usr/bin -name bash -o -name curl) "$dir/root/bin/"
	cd "$dir/root"
	mkdir -p dev proc sys sbin usr/{bin,sbin,local/bin,share/doc/flockmq} etc/ssl/certs
	cat "$dir"/debian/usr/share/ca-certificates/mozilla/*.crt >etc/ssl/certs/ca-certificates.crt
	bin/busybox --list-full | grep / | grep -vE '/(busybox|dpkg|dpkg-deb|rpm|rpm2cpio)$' | xargs -n 1 ln -s /bin/busybox
	echo "hosts: files dns" >etc/nsswitch.conf
	printf '%s\n' root:x:0:0::/:/bin/sh emqx:x:1000:1000::/opt/emqx:/bin/sh >etc/passwd
	printf '%s\n' root:x:0: emqx:x:1000: >etc/group
	ln -s /opt/emqx/bin/{emqx,emqx_ctl,flockmq} usr/local/bin
	[[ -z $suffix ]] || ln -s /bin/{bash,curl} usr/bin
)
cp LICENSE "$dir/root/usr/share/doc/flockmq/copyright"
cp deploy/NOTICES.txt "$dir/root/usr/share/doc/flockmq/"
cp deploy/image/docker-entrypoint.sh "$dir/root/usr/bin/"
"$INSTALLATION/bin/emqx" init "$dir/root/opt/emqx" >/dev/null
# Any user may write the volumes, as `--user` and OpenShift choose one.
install -d -m 1777 "$dir"/volumes/{data,log}
if [[ -n $suffix ]]; then
	rm -r "$dir/root/opt/emqx/etc"
	mkdir "$dir"/volumes/{etc,plugins}
	# An engine would create these for root, if a single file in them is mounted.
	install -d -m 1777 "$dir"/volumes/data/{configs,authz}
	install -m 644 deploy/image/emqx5/* "$dir/volumes/etc/"
fi

size=$(du -sb "$dir/root" | cut -f 1)
megabytes() { echo "$(($1 / 1000000)).$(($1 / 100000 % 10)) MB"; }
say "the image has $(megabytes "$size"), of which the program has $(megabytes "$(stat -c %s "$dir/root/opt/emqx/bin/emqx")")" >&2
[[ -z ${IMAGE_MB:-} ]] || ((size <= 10#$IMAGE_MB * 1000000)) || die "the image is larger than IMAGE_MB=$IMAGE_MB allows"

name=flockmq:$version$suffix
licences="Apache-2.0 AND LGPL-2.1-or-later AND GPL-3.0-or-later WITH GCC-exception-3.1 AND GPL-2.0-only AND MPL-2.0"
[[ -z $suffix ]] || licences+=" AND GPL-3.0-or-later AND LGPL-3.0-or-later AND curl AND MIT AND BSD-3-Clause AND OLDAP-2.8 AND Zlib"
archive=$to/flockmq-$version$suffix-$(dpkg --print-architecture).tar
mkdir -p "$to"
buildah build --quiet --format docker --timestamp "${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct)}" --tag "$name" \
	--label org.opencontainers.image.title=FlockMQ \
	--label org.opencontainers.image.description="MQTT broker that runs as a cluster" \
	--label org.opencontainers.image.version="$version" \
	--label org.opencontainers.image.revision="$(grep -oE '[0-9a-f]{12}' <<<"$built" || true)" \
	--label org.opencontainers.image.licenses="$licences" \
	--file "deploy/image/Containerfile${suffix/-/.}" "$dir" >/dev/null
rm -f "$archive"
buildah push --quiet "$name" "docker-archive:$archive:$name"
echo "$archive"
