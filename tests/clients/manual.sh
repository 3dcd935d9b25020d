#!/usr/bin/env bash
# Test: the examples of the guide on MQTT features, authentication, ACL and bans work, and so do those of README.md.
# Takes: 15 s
set -euo pipefail
[[ -z ${BROKERS:-} ]] || { echo "needs nodes of its own"; exit 77; }
. "$(dirname "$0")/lib.sh"
guide=$PWD/docs/guide readme=$PWD/README.md readme_zh=$PWD/README.zh.md
mqtt=$(port "$A")
cd "$nodes/a"

echo "-- README.md"
diff <(blocks sh "$readme") <(blocks sh "$readme_zh") || die "the README files differ in their commands"
# The README uses the first port of `make cluster`.
commands=$(blocks sh "$readme" | grep '^mosquitto_') || die "README.md has no subscriber"
[[ $(in_node "${commands//-p 18831/-p 1883}") == "hello/world hi" ]] || die "the subscriber of README.md did not get its message"
diff <(blocks console "$readme") <(blocks console "$readme_zh") || die "the README files differ in their examples"
PATH=$PWD/bin:$PATH run_pages 6 <(sed 's/-p 18831/-p 1883/' "$readme")
# Later examples are about a cluster that has declared nothing.
bin/flockmq queues delete print --yes
bin/flockmq streams delete meters --yes

echo "-- MQTT features"
run_pages 15 "$guide/mqtt-features.md"
until_ok 60 grep -qx open valve.txt || die "the exclusive subscriber did not get its message"

echo "-- authentication, ACL and bans"
bin/flockmq conf set allow_anonymous=auto
# An export of EMQ X 4.4: the user joe with the password `public`, salted and hashed by SHA-256.
cat >emqx-export.json <<'T'
{"version": "4.4",
 "auth_mnesia": [{"login": "joe", "type": "username", "created_at": 1,
   "password": "c2FsdGYyZWY3ZjlhZWRiMmMzYjUwNDBiYzE2NjkxYTExNzc3NThhOTJhZDkxZTFlZTc3NzcwMjE1YTMzMmJmNjA5OWY="}],
 "acl_mnesia": [{"type": "username", "type_value": "joe", "topic": "plant/joe/#", "action": "pub", "access": "allow", "created_at": 1}]}
T
run_pages 13 "$guide/authentication.md"
# Before this, the import would print a warning with the clients of the earlier examples.
bin/flockmq conf set acl_nomatch=auto
run_pages 13 "$guide"/{acl,bans}.md
