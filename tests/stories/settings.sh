#!/usr/bin/env bash
# Test: the commands of the guide "Change settings" print what it shows, and the changes of both sides of a split meet.
# Takes: 50 s
set -euo pipefail
. "$(dirname "$0")/lib.sh"
story 3
cluster s1 s2 s3
begin_traffic

# Ids, times and line numbers are not compared.
lasting() { sed -E 's/\b[0-9a-f]{10}\b/ID/; s/[0-9-]{10} [0-9:]{8}/TIME/; s/\.conf:[0-9]+/.conf/'; }

# check COMMAND TEXT : a text that ends with … is the beginning of the output.
check() {
	local got want
	got=$(on s1 bash -c "$1" </dev/null | lasting) || fail "$1 has failed: $got"
	want=$(lasting <<<"$2")
	[[ $got == "$want" || ($want == *… && $got == "${want%…}"*) ]] || fail "$1 printed"$'\n'"$got"$'\n'"and not"$'\n'"$want"
	echo "ok: $1"
}

step "the guide"
examples=() texts=()
while IFS= read -r line; do
	if [[ $line == '$ '* ]]; then examples+=("${line#'$ '}") texts+=(''); else texts[-1]+=$line$'\n'; fi
done < <(awk '$0 == "```console" {on = 1; next} $0 == "```" {on = 0} on' docs/guide/settings.md | sed 's/example\.com/emqx.io/g; s/admin:SECRET/admin:public/')
((${#examples[@]} >= 12)) || fail "the guide has only ${#examples[@]} commands"
for i in "${!examples[@]}"; do check "${examples[i]}" "${texts[i]}"; done
says "THE NODES DIFFER" ctl s2 conf show retainer.max_retained_messages
clients settle

step "both sides of a split change settings, and give one port to two listeners"
$NET partition s3 s1,s2
eventually lists s3 s3
for h in s1 s2; do eventually lists $h s1 s2; done
says "away: emqx@s3.emqx.io" ctl s2 conf set mqtt.max_topic_levels=20 alarm.size_limit=500
says Changed ctl s3 conf set mqtt.max_topic_levels=30
says Changed ctl s1 conf set listener.tcp.left=1885
says Changed ctl s3 conf set listener.tcp.right=1885
$NET heal
await_members s1 s2 s3
for h in s1 s2 s3; do
	eventually has_alarm $h settings_not_applied
	eventually shows 30 ctl $h conf get mqtt.max_topic_levels
	eventually shows 500 ctl $h conf get alarm.size_limit
done

step "the operator moves one of them"
says Changed ctl s2 conf set listener.tcp.right=1886
for h in s1 s2 s3; do
	for port in 1885 1886; do eventually mqtt pub $h -p $port -t other -m x; done
done
end_traffic messages_refused
