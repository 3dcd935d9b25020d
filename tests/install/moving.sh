#!/usr/bin/env bash
# Test: docs/guide/migration.md moves a host of EMQ X 4.4 with its users, rights and messages; then a killed node, for a cluster.
# Takes: 35 s
set -euo pipefail
. "$(dirname "$0")/../lab/lib.sh"
grep -q overlay /proc/filesystems || skip "this kernel has no overlay file system for the old host"
lab 3
export DIR
cp tests/install/emqx4.escript "$DIR/"
cp deploy/packages/deb/preinst "$INSTALLATION/bin/emqx" "$DIR/"

# old_settings DIR : makes the files of settings as the package of EMQ X 4.4 has them.
old_settings() {
	mkdir -p "$1/certs"
	cp -R release/etc/. "$1"
	printf '%s\n' 'allow_anonymous = true' 'acl_nomatch = allow' 'zone.external.max_mqueue_len = 1000' >>"$1/emqx.conf"
	echo 'retainer.storage_type = ram' >>"$1/plugins/emqx_retainer.conf"
	find "$1" -name '*.conf' -exec sed -Ei 's#((= |")etc)/#\2/etc/emqx/#; s#= data(/|$)#= /var/lib/emqx\1#; s#= log(/|$)#= /var/log/emqx\1#' {} +
	openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -subj /CN=localhost \
		-keyout "$1/certs/key.pem" -out "$1/certs/cert.pem" 2>/dev/null
	cp "$1/certs/cert.pem" "$1/certs/cacert.pem"
}
# old_lists DIR PLUGIN... : makes the lists of modules and plugins.
old_lists() {
	mkdir -p "$1"
	printf '{emqx_mod_%s, true}.\n' acl_internal presence delayed >"$1/loaded_modules"
	printf '{emqx_%s, true}.\n' management dashboard retainer "${@:2}" >"$1/loaded_plugins"
}

# old_host : becomes the old host: with the file system of this machine, changed in memory only, and a node of EMQ X 4.4.
old_host() {
	set -e
	mkdir -p "$DIR/host"
	mount -t tmpfs none "$DIR/host"
	cd "$DIR/host"
	mkdir upper work root
	mount -t overlay -o lowerdir=/,upperdir=upper,workdir=work overlay root
	local dir
	for dir in proc dev sys; do mount --rbind /$dir root/$dir; done
	mkdir -p root/{test,etc/emqx,var/{lib,log}/emqx,usr/lib/emqx/releases}
	cp -R "$DIR"/{emqx,emqx4.escript,preinst} root/test/
	cp -R "$DIR"/old/etc/. root/etc/emqx/
	cp -R "$DIR"/old/data/. root/var/lib/emqx/
	mkfifo root/test/words
	cat >root/usr/bin/emqx <<-'T'
	#!/bin/sh
	[ "$1" = stop ] && echo stop >/test/words
	until [ -e /test/has-stopped ]; do sleep 0.1; done
	T
	cat >root/usr/bin/emqx_ctl <<-'T'
	#!/bin/sh
	[ "$*" = "plugins reload emqx_retainer" ] || exit 1
	sed -n 's/^retainer.storage_type = //p' /etc/emqx/plugins/emqx_retainer.conf >/test/words
	echo "Plugin emqx_retainer reloaded successfully."
	T
	# This does what matters here of the package that packages.sh installs.
	cat >root/usr/bin/apt <<-'T'
	#!/bin/sh
	set -e
	sh /test/preinst upgrade
	rm -r /usr/lib/emqx /usr/bin/emqx /usr/bin/emqx_ctl
	mkdir -p /usr/lib/emqx/bin
	cp /test/emqx /usr/lib/emqx/bin/
	ln -s emqx /usr/lib/emqx/bin/emqx_ctl
	ln -s /etc/emqx /usr/lib/emqx/etc
	ln -s /var/lib/emqx /usr/lib/emqx/data
	ln -s /var/log/emqx /usr/lib/emqx/log
	ln -s /usr/lib/emqx/bin/emqx /usr/lib/emqx/bin/emqx_ctl /usr/bin/
	if emqx start; then echo "the node has started without the users"; exit 1; fi
	emqx import-4.4 --yes
	emqx start
	T
	chmod +x root/usr/bin/{emqx,emqx_ctl,apt}
	echo $$ >"$DIR/host.pid"
	exec chroot root bash -c 'escript /test/emqx4.escript /var/lib/emqx/mnesia/emqx@127.0.0.1 <>/test/words; touch /test/has-stopped; sleep 600'
}
on_old_host() { nsenter --target "$(cat "$DIR/host.pid")" --mount --net --uts --root env -C /test "$@"; }

# run_page SECTION RUNNER... : runs the commands of a section and compares their output. A line `…` stands for all that follows.
run_page() {
	local section=$1 line command='' said='' on='' here='' examples=0
	shift
	while IFS= read -r line; do
		case $on$here:$line in
		*:'## '*) here='' ; [[ $line != "## $section" ]] || here=1 ;;
		1:'```console') on=x ;;
		x1:'```') on=''; compare "$command" "$said" "$@"; command='' ;;
		x1:'$ '*) compare "$command" "$said" "$@"; command=${line#'$ '} said='' examples=$((examples + 1)) ;;
		x1:*) said+=$line$'\n' ;;
		esac
	done <docs/guide/migration.md
	((examples)) || fail "the page has no commands in: $section"
}
compare() {
	local command=$1 want=${2%%…*} got
	shift 2
	[[ -n $command ]] || return 0
	got=$("$@" timeout 60 bash -c "$command" 2>&1 </dev/null) || true
	got=$(sed -E 's/FlockMQ [0-9.]+/FlockMQ VERSION/' <<<"$got") want=$(sed -E 's/FlockMQ [0-9.]+/FlockMQ VERSION/' <<<"$want")
	[[ $got == "$want" || $got == "$want"$'\n'* || -z $want ]] || fail "$command printed
$got
and not
$want"
	echo "ok: $command"
}

# refused WORDS CMD... : expects the command to fail and to say these words.
refused() {
	local words=$1 got
	shift
	! got=$("$@" 2>&1) || fail "$* succeeded"
	[[ $got == *"$words"* ]] || fail "$* printed
$got"
	echo "ok: $* fails: $words"
}

echo "-- on the same host"
old_settings "$DIR/old/etc"
old_lists "$DIR/old/data" auth_mnesia
$NET spawn s1 old bash -c "$(declare -f old_host); old_host"
serves() { [[ -e $DIR/host.pid ]] && on_old_host test -e /var/lib/emqx/mnesia/emqx@127.0.0.1/mqtt_admin.DCL; }
until_ok 20 serves || { cat "$($NET log s1 old)"; fail "the old node does not start"; }
refused "EMQ X 4.4 still runs" on_old_host ./emqx import-4.4 --yes /etc/emqx /var/lib/emqx
run_page "On the same host" on_old_host
[[ $(on_old_host mosquitto_sub -t plant/late -C 1 -W 50) == late ]] || fail "the delayed message was not published"

echo "-- to another installation, from a node that was killed"
node s2 emqx@s2.emqx.io
old=$DIR/s2/old
old_settings "$old/etc"
set_key "$old/etc/emqx.conf" node.name emqx@s2.emqx.io
set_key "$old/etc/emqx.conf" node.cookie cookie-of-the-lab
old_lists "$old/data" auth_mnesia lua_hook
mkdir "$old/data/backup"
cat >"$old/data/backup/emqx-export.json" <<'T'
{"version": "4.4", "blacklist": [], "auth_mnesia": [{"login": "ann", "type": "username", "created_at": 1,
  "password": "c2FsdGYyZWY3ZjlhZWRiMmMzYjUwNDBiYzE2NjkxYTExNzc3NThhOTJhZDkxZTFlZTc3NzcwMjE1YTMzMmJmNjA5OWY="}]}
T
! printf 'disc_only\nkill\n' | escript tests/install/emqx4.escript "$old/data/mnesia/emqx@10.0.0.1" 2000 || fail "the old node was not killed"
sums() { (cd "$old" && find . -type f -exec sha256sum {} + | sort); }
before=$(sums)
refused "emqx_lua_hook is switched on and not available" on s2 ./bin/emqx import-4.4 old/etc old/data
sed -i /lua_hook/d "$old/data/loaded_plugins"
[[ $before != "$(sums)" ]] && before=$(sums)
run_page "To another installation" on s2
[[ $(sums) == "$before" ]] || fail "the import has changed the old files"
[[ $(ctl s2 users list | wc -l) == 2001 ]] || fail "users are missing: $(ctl s2 users list | wc -l)"

echo "-- a second import changes nothing; another node gets all by joining"
ctl s2 users update joe another
stop s2
says "users: 0 (2002 more are here already)" on s2 ./bin/emqx import-4.4 --yes old/etc old/data
start s2
node s3 emqx@s3.emqx.io
start s3
says "Join the cluster successfully." ctl s3 cluster join emqx@s2.emqx.io
until_ok 10 has_retained s3 plant/pump-7/state on
on s3 mosquitto_pub -V 5 -u joe -P another -t plant/joe/state -m on || fail "joe cannot log in on s3"
refused "Bad User Name" on s3 mosquitto_pub -V 5 -u joe -P public -t plant/joe/state -m on
