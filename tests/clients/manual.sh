#!/usr/bin/env bash
# Test: the examples of the guide on MQTT features, authentication, ACL and bans work, and so does the first message of README.md.
set -euo pipefail
[[ -z ${BROKERS:-} ]] || { echo "needs nodes of its own"; exit 77; }
. "$(dirname "$0")/lib.sh"
guide=$PWD/docs/guide readme=$PWD/README.md readme_zh=$PWD/README.zh.md
mqtt=$(port "$A")
cd "$nodes/a"

# blocks LANGUAGE FILE : the lines of its code blocks, without comments.
blocks() { awk -v start="\`\`\`$1" '$0 == start {on = 1; next} $0 == "```" {on = 0} on' "$2" | sed 's/ *# .*//'; }

# in_node COMMAND : its output, with the MQTT port of this node.
in_node() { (timeout 60 bash -c "${1//-p 1883/-p $mqtt}" 2>&1 || true) | lasting; }
# The time of day, the version and the name of the node are not compared.
lasting() { sed -E 's/[0-9]{4}-[0-9]{2}-[0-9]{2} [0-9:]{8}/TIME/g; s/FlockMQ [0-9.]+/FlockMQ VERSION/; s/^Reloaded on .*/Reloaded/'; }

# check COMMAND TEXT
check() {
	local got want
	got=$(in_node "$1") want=$(lasting <<<"$2")
	[[ $got == "$want" ]] || die "$1 printed
$got
and not
$want"
	echo "ok: $1"
}

# run_pages MINIMUM PAGE... : applies the settings of the pages and checks their commands, of which there are at least MINIMUM.
run_pages() {
	local line examples=0 language='' file='' command='' said=''
	while IFS= read -r line; do
		case $language:$line in
		:'```'*) language=${line#'```'} file='' ;;
		*:'```')
			[[ -z $command ]] || check "$command" "$said"
			language='' command=''
			;;
		# The first line names the file: of settings, which are set one by one, or of rules, which replace the old ones.
		conf:'# '*) file=${line#'# '} ;;
		conf:*) set_key "$file" "${line%% = *}" "${line#* = }" ;;
		erlang:'%% '*) file=${line#'%% '}; : >"$file" ;;
		erlang:*) echo "$line" >>"$file" ;;
		console:'$ '*)
			[[ -z $command ]] || check "$command" "$said"
			command=${line#'$ '} said='' examples=$((examples + 1))
			;;
		console:*) said+=${said:+$'\n'}$line ;;
		esac
	done < <(cat "${@:2}")
	((examples >= $1)) || die "only $examples commands in ${*:2}"
}

echo "-- README.md"
diff <(blocks sh "$readme") <(blocks sh "$readme_zh") || die "the README files differ in their commands"
# The README uses the first port of `make cluster`.
commands=$(blocks sh "$readme" | grep '^mosquitto_') || die "README.md has no subscriber"
[[ $(in_node "${commands//-p 18831/-p 1883}") == "hello/world hi" ]] || die "the subscriber of README.md did not get its message"

echo "-- MQTT features"
run_pages 16 "$guide/mqtt-features.md"
until_ok 60 grep -qx open valve.txt || die "the exclusive subscriber did not get its message"

echo "-- authentication, ACL and bans"
# An export of EMQ X 4.4: the user joe with the password `public`, salted and hashed by SHA-256.
cat >emqx-export.json <<'T'
{"version": "4.4",
 "auth_mnesia": [{"login": "joe", "type": "username", "created_at": 1,
   "password": "c2FsdGYyZWY3ZjlhZWRiMmMzYjUwNDBiYzE2NjkxYTExNzc3NThhOTJhZDkxZTFlZTc3NzcwMjE1YTMzMmJmNjA5OWY="}],
 "acl_mnesia": [{"type": "username", "type_value": "joe", "topic": "plant/joe/#", "action": "pub", "access": "allow", "created_at": 1}]}
T
run_pages 26 "$guide"/{authentication,acl,bans}.md
