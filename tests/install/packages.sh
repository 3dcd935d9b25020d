#!/usr/bin/env bash
# Test: the Debian and Red Hat packages on hosts with and without systemd: install, upgrade, remove, and replace EMQ X 4.4 or Mosquitto.
# Takes: 245 s
set -euo pipefail
. "$(dirname "$0")/../lab/lib.sh"
lab 1
cgroup=$(findmnt -nt cgroup2 -o TARGET | head -n 1)
machine='' debian=$TARGET_DIR/debian

# make_debian : creates the file system of a small Debian, once.
make_debian() {
	[[ -e $debian ]] && return
	rm -rf "$debian.new"
	mmdebstrap --variant=minbase --include=systemd,adduser,rpm --dpkgopt=force-unsafe-io "$(. /etc/os-release; echo "$VERSION_CODENAME")" "$debian.new"
	mv "$debian.new" "$debian"
}

# container OPTION... [COMMAND...] : runs a container with a copy of that Debian on the host s1. Its changes are lost at the end.
container() {
	mkdir -p "$cgroup/$LAB"
	echo "$BASHPID" >"$cgroup/$LAB/cgroup.procs"
	SYSTEMD_NSPAWN_UNIFIED_HIERARCHY=1 exec systemd-nspawn --quiet --directory="$debian" --volatile=overlay --register=no --keep-unit \
		--console=pipe --resolv-conf=off --network-namespace-path="/run/netns/$LAB-s1" --bind-ro="$DIR/packages:/packages" "$@"
}

# boot : starts a container with systemd. `inside CMD...` runs a command in it.
boot() {
	(container --boot) >"$DIR/boot.log" 2>&1 </dev/null &
	machine=$!
	until_ok 30 booted || skip "systemd does not start in a container here: $(tail -n 1 "$DIR/boot.log")"
}
booted() { inside systemctl is-system-running | grep -E 'running|degraded'; }
inside() { nsenter --all --target "$(pgrep -P "$machine")" "$@" </dev/null; }
halt() {
	[[ -n $machine ]] || return 0
	kill "$machine" && wait "$machine" || true
	machine=
}
clean_up() {
	halt
	local c
	for c in "$cgroup" /sys/fs/cgroup/systemd; do [[ ! -d $c/$LAB ]] || find "$c/$LAB" -depth -type d -exec rmdir {} \; || true; done
}
trap 'rc=$?; set +e; clean_up; (exit $rc); end_lab' EXIT

# repack FROM TO SED : makes another Debian package, whose control file and configuration are changed by the sed script.
repack() {
	dpkg-deb -R "$1" "$DIR/repack"
	sed -i "$3" "$DIR/repack/DEBIAN/control" "$DIR"/repack/usr/share/emqx/etc/*.conf
	dpkg-deb -b "$DIR/repack" "$2"
	rm -r "$DIR/repack"
}

# emqx_4_4 : makes packages with the layout and the scripts of EMQ X 4.4. Its node is a program that has port 1883.
emqx_4_4() {
	local tree=$DIR/4.4 conf=$DIR/4.4/etc/emqx scripts
	mkdir -p "$tree"/{DEBIAN,usr/lib/{emqx/{bin,releases},systemd/system},var/{lib,log}/emqx} "$conf/certs"
	dpkg-deb --fsys-tarfile "$DIR"/packages/new.deb | tar xO ./usr/share/emqx/etc/emqx.conf | grep -v '^#' >"$conf/emqx.conf"
	sed -Ei '/^mqtt.session_|max_mqueue_bytes/d; s/(max_mqueue_len =) 0/\1 1000/' "$conf/emqx.conf"
	echo '{allow, all}.' >"$conf/acl.conf"
	openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -subj /CN=localhost -addext subjectAltName=DNS:localhost \
		-keyout "$conf/certs/key.pem" -out "$conf/certs/cert.pem" 2>/dev/null
	cp "$conf/certs/cert.pem" "$conf/certs/cacert.pem"
	printf '{emqx_%s, true}.\n' auth_mnesia recon retainer >"$tree/var/lib/emqx/loaded_plugins"
	touch "$tree/usr/lib/emqx/releases/emqx_vars"
	echo stop | escript tests/install/emqx4.escript "$DIR/packages/mnesia/mine@127.0.0.1" >/dev/null
	cat >"$tree/usr/lib/emqx/bin/emqx" <<-'T'
	#!/bin/sh
	case $1 in
	start) cp -R /packages/mnesia /var/lib/emqx/
		setsid perl -MIO::Socket::INET -e '$s = IO::Socket::INET->new(LocalPort => 1883, ReuseAddr => 1, Listen => 1) or die; sleep 600' >/dev/null 2>&1 &
		echo $! >/var/lib/emqx/pid ;;
	stop) kill "$(cat /var/lib/emqx/pid)" ;;
	esac
	T
	cat >"$tree/usr/lib/emqx/bin/emqx_ctl" <<-'T'
	#!/bin/sh
	[ "$*" = "data export" ] && mkdir -p /var/lib/emqx/backup && echo '{}' >/var/lib/emqx/backup/emqx-export.json
	T
	chmod 755 "$tree"/usr/lib/emqx/bin/*
	printf '[Service]\nType=forking\nUser=emqx\nExecStart=/bin/sh /usr/bin/emqx start\nExecStop=/bin/sh /usr/bin/emqx stop\n[Install]\nWantedBy=multi-user.target\n' \
		>"$tree/usr/lib/systemd/system/emqx.service"
	scripts='getent passwd emqx >/dev/null || useradd --system --user-group --home-dir /var/lib/emqx emqx
		chown -R emqx:emqx /usr/lib/emqx /etc/emqx /var/lib/emqx /var/log/emqx
		ln -sf /usr/lib/emqx/bin/emqx /usr/lib/emqx/bin/emqx_ctl /usr/bin/
		systemctl enable emqx'

	printf '#!/bin/sh\n%s\n' "$scripts" >"$tree/DEBIAN/postinst"
	chmod 755 "$tree/DEBIAN/postinst"
	(cd "$tree" && find etc -type f -printf '/%p\n') >"$tree/DEBIAN/conffiles"
	printf '%s\n' 'Package: emqx' 'Version: 4.4.19' "Architecture: $(dpkg --print-architecture)" 'Maintainer: x <x@example.org>' 'Description: x' \
		>"$tree/DEBIAN/control"
	dpkg-deb --root-owner-group -b "$tree" "$DIR/packages/4.4.deb"
	rm -r "$tree/DEBIAN"

	cat >"$DIR/4.4.spec" <<-T
	Name: emqx
	Version: 4.4.19
	Release: 1
	Summary: x
	License: x
	%description
	%install
	cp -R $tree/. %{buildroot}
	%post
	$scripts
	%files
	/usr/lib/emqx
	/usr/lib/systemd/system/emqx.service
	%config(noreplace) /etc/emqx/*
	%config(noreplace) /var/lib/emqx/*
	%dir /var/log/emqx
	T
	rpmbuild -bb --quiet --define "_topdir $DIR/rpm" "$DIR/4.4.spec"
	mv "$DIR"/rpm/RPMS/*/*.rpm "$DIR/packages/4.4.rpm"
}

apt() { inside apt-get -qq -o Dpkg::Use-Pty=0 "$@"; }
serves() { says "Node '$1@127.0.0.1' 0.7.0 is started" inside emqx_ctl status; }
# edit KEY VALUE : changes a setting of the host.
edit() { inside sed -i -e "\$a $1 = $2" -e "/^$1 = /d" /etc/emqx/emqx.conf; }
by_tls() { # CA : a client connects with TLS.
	inside cat "$1" >"$DIR/ca.pem"
	on s1 mosquitto_pub -h localhost -p 8883 --cafile "$DIR/ca.pem" -t a -m b -q 1 || fail "no connection with TLS"
}
is_gone() {
	local left
	left=$(inside find / -xdev -path /packages -prune -o -name '*emqx*' -print; inside getent passwd emqx || true)
	[[ -z $left ]] || fail "purging left: $left"
}

make_debian
mkdir -p "$DIR"/{packages,s1}
MAINTAINER='Test Builder <builder@flockmq.invalid>' tools/packages.sh "$DIR/packages"
cd "$DIR/packages"
mv *.deb new.deb; mv *.rpm new.rpm
cd "$OLDPWD"
prints "" lintian --allow-root --fail-on error,warning "$DIR/packages/new.deb"
export DPKG_DEB_COMPRESSOR_TYPE=none
repack "$DIR/packages/new.deb" "$DIR/packages/old.deb" 's/^Version: .*/Version: 1:0.0.1/; s/^{allow, all}.*/&\n%% older/'
emqx_4_4

echo "-- install"
boot
apt install /packages/old.deb
serves emqx
inside systemd-analyze security --offline=true --threshold=29 /usr/lib/systemd/system/emqx.service >/dev/null || fail "the unit is rated 3 or worse"
by_tls /var/lib/emqx/certs/cacert.pem
retain s1 kept "from the first version"

echo "-- commands of an operator"
edit node.name edited@127.0.0.1
prints "FlockMQ 0.7.0 is started successfully!" inside emqx restart
serves edited
edit node.name nonsense
refuses "" inside emqx restart
serves edited
edit node.name edited@127.0.0.1
prints ok inside emqx stop
exactly 3 inactive inside systemctl is-active emqx
prints "FlockMQ 0.7.0 is started successfully!" inside emqx start
prints active inside systemctl is-active emqx

echo "-- systemctl reload"
pid=$(inside emqx pid)
anonymous() { on s1 mosquitto_pub -t a -m b -q 1; }
edit allow_anonymous false
inside systemctl reload emqx
! anonymous || fail "the reload has no effect"
edit allow_anonymous perhaps
! inside systemctl reload emqx || fail "the reload of an invalid file succeeds"
is_explained() { inside journalctl -u emqx | grep perhaps; }
until_ok 30 is_explained || fail "the journal does not name the invalid value"
edit allow_anonymous true
inside systemctl reload emqx
anonymous
prints "$pid" inside emqx pid

echo "-- upgrade"
apt install /packages/new.deb
serves edited
until_ok 10 has_retained s1 kept "from the first version" || fail "the data is gone"
! inside grep older /etc/emqx/acl.conf || fail "a file that nobody has edited is not updated"

echo "-- remove and purge"
apt remove emqx
apt install /packages/new.deb
serves edited
until_ok 10 has_retained s1 kept "from the first version" || fail "removing the package deletes the data"
apt purge emqx
is_gone

echo "-- a secure installation as a service, by the commands of the guide"
"$INSTALLATION/bin/emqx" init --secure "$DIR/packages/plant" --hosts 127.0.0.1 >/dev/null
inside sh -ec "$(sed -n '/^## Run it as a service/,/^```$/p' docs/guide/secure-cluster.md |
	sed '1,/^```sh/d; $d; s|HOST|/packages/plant/127.0.0.1|; s|\./emqx_.*\.deb|-qq /packages/new.deb|')"
prints active inside systemctl is-active emqx
password=$(inside emqx_ctl users add pump-7 --generate)
says pump-7 inside flockmq users list
as_pump() { on s1 mosquitto_pub -h 127.0.0.1 -p 8883 --cafile "$DIR/packages/plant/ca.pem" -q 1 -u pump-7 -P "$password" -t users/pump-7/state -m on; }
as_pump
! anonymous || fail "the secure service admits anonymous clients"
inside systemctl restart emqx
as_pump
apt purge emqx
is_gone

echo "-- after Mosquitto, whose files only root can read"
old=$DIR/packages/mosquitto login=(-u joe -P secret -q 1)
# mosquitto_conf DIR : writes the settings for a host that has the files in this directory.
mosquitto_conf() {
	printf '%s\n' 'user root' 'listener 1883' "password_file $1/passwd" 'persistence true' "persistence_location $1/" "pid_file $1/pid" \
		>"$old/mosquitto.conf"
}
mkdir -m 700 "$old"
mosquitto_passwd -c -b "$old/passwd" joe secret
mosquitto_conf "$old"
on s1 /usr/sbin/mosquitto -d -c "$old/mosquitto.conf"
until_ok 10 on s1 mosquitto_sub "${login[@]}" -i archive -c -t alarm -E
on s1 mosquitto_pub "${login[@]}" -t alarm -m 'too hot'
apt install /packages/new.deb
kill "$(cat "$old/pid")"
until_ok 30 test ! -e "$old/pid" -a -s "$old/mosquitto.db"
mosquitto_conf /packages/mosquitto
inside systemctl stop emqx
inside find /var/lib/emqx -mindepth 1 -maxdepth 1 ! -name lock -exec rm -r {} +
inside emqx import-mosquitto --yes /packages/mosquitto/mosquitto.conf
inside systemctl start emqx
! anonymous || fail "the import admits anonymous clients"
prints "too hot" on s1 mosquitto_sub "${login[@]}" -i archive -c -t alarm -C 1
apt purge emqx
is_gone

# after_4_4 INSTALL... : expects the node to go on with the configuration of EMQ X 4.4.
after_4_4() {
	inside systemctl start emqx
	edit node.name mine@127.0.0.1
	# The file of 4.4 has these lines.
	edit allow_anonymous true
	edit acl_nomatch allow
	inside sed -i '/recon/d' /var/lib/emqx/loaded_plugins
	"$@"
	serves mine
	prints joe inside emqx_ctl users list
	by_tls /etc/emqx/certs/cacert.pem
	prints $'{emqx_auth_mnesia, true}.\n{emqx_retainer, true}.' inside cat /var/lib/emqx/loaded_plugins
	prints {} inside cat /var/lib/emqx/backup/emqx-export.json
	prints "bin data etc log" inside sh -c 'cd /usr/lib/emqx && echo *'
}

echo "-- after EMQ X 4.4, Debian"
apt install /packages/4.4.deb
after_4_4 apt install /packages/new.deb
apt purge emqx
is_gone

echo "-- after EMQ X 4.4, Red Hat"
inside rpm -U --nodeps /packages/4.4.rpm
after_4_4 inside rpm -U --nodeps /packages/new.rpm
inside rpm -e --nodeps emqx
inside test -e /var/lib/emqx/cluster.state || fail "removing the package deletes the data"
halt

echo "-- Red Hat, new"
boot
inside rpm -U --nodeps /packages/new.rpm
inside systemctl enable --now emqx
serves emqx
by_tls /var/lib/emqx/certs/cacert.pem
halt

echo "-- without systemd"
says "emqx runs it" container sh -ec '
	apt-get -qq install /packages/new.deb
	emqx start
	emqx_ctl status
	echo "$(stat -c %U /proc/"$(emqx pid)") runs it"
	apt-get -qq purge emqx
	! emqx ping'
