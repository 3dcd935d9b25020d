#!/usr/bin/env bash
# Test: the answers of the REST API and of `emqx_ctl --json` have all fields that each release has given, with the same types.
# Takes: 70 s
#
# Usage: tests/stored/answers.sh [RELEASE]     with a release that tools/released.sh lists, it records tests/stored/RELEASE/answers*.txt.xz
set -euo pipefail
if (($#)); then
	release=$("$(dirname "$0")/../../tools/released.sh" --name "$1")
	INSTALLATION=$("$(dirname "$0")/../../tools/released.sh" "$1")
fi
. "$(dirname "$0")/../lab/lib.sh"
lab 2
export EMQX_DASHBOARD__DEFAULT_USER__PASSWORD=secret-of-the-lab

# ask SUITE
ask() {
	start s1
	start s2
	LAB_TIMEOUT=900 on s1 python3 -B "$PWD/tests/stored/answers/compare.py" "$1" ${release:-}
}

for h in s1 s2; do
	node $h emqx@$h.emqx.io acl_cache_ttl=1h alarm.size_limit=900 allow_anonymous=true acl_nomatch=allow listener.tcp.internal=127.0.0.1:11883
	echo '{emqx_mod_acl_internal, true}. {emqx_mod_delayed, true}.' >"$DIR/$h/data/loaded_modules"
done
plugins=$DIR/s1/etc/plugins
printf 'bridge.mqtt.b.address = s2.emqx.io:1883\nbridge.mqtt.b.start_type = manual\n' >"$plugins/emqx_bridge_mqtt.conf"
printf 'exhook.server.a.url = http://127.0.0.1:8098\n' >"$plugins/emqx_exhook.conf"
echo '{"version":"4.4","users":[]}' >"$DIR/s1/export.json"
printf 'user_id,password\nimported,secret\n' >"$DIR/s1/users.csv"
printf 'user_id\nnamed\n' >"$DIR/s1/names.csv"
$NET spawn s1 provider python3 tests/stored/provider.py
ask answers

for h in s1 s2; do
	kill9 $h
	rm -r "${DIR:?}/$h"
	node $h emqx@$h.emqx.io
	cat >"$DIR/$h/etc/emqx.conf" <<-T
		node { name = "emqx@$h.emqx.io", cookie = cookie-of-the-lab, data_dir = data }
		dashboard { listeners.http.bind = 18083, default_password = secret-of-the-lab }
		authorization.cache.ttl = 1h
		gateway.stomp { listeners.tcp.default.bind = 61613, authentication { mechanism = password_based, backend = built_in_database } }
		flockmq.cluster.join_wait = 1ms
	T
done
echo 'mqtt.max_inflight = 64' >"$DIR/s1/more.hocon"
unset EMQX_DASHBOARD__DEFAULT_USER__PASSWORD
EMQX_COMPAT=5 ask answers-v5
