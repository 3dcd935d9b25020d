#!/usr/bin/env bash
# Test: two versions of a set are applied on the two sides of a network split; afterwards `--prune` removes the users of the other version.
# Takes: 25 s
set -euo pipefail
. "$(dirname "$0")/lib.sh"
lab 3
n1=emqx@s1.emqx.io n2=emqx@s2.emqx.io n3=emqx@s3.emqx.io
node s1 $n1; node s2 $n2; node s3 $n3
for h in s1 s2 s3; do start $h; done
for h in s2 s3; do says "Join the cluster successfully." ctl $h cluster join $n1; done
all_see "s1 s2 s3" "$(status $n1 $n2 $n3)"

# apply HOST NAME... : applies the set with these users.
apply() {
	{ echo users:; printf -- '- {username: %s, password: a-long-random-password-0123456789, password_is_random: true}\n' "${@:2}"; } >"$DIR/fleet.yaml"
	on "$1" ./bin/flockmq apply "$DIR/fleet.yaml" --prune
}
has_users() { [[ $(ctl "$1" users list | wc -l) == "$2" ]]; }

says "100 added" apply s2 base-{1..100}
$NET partition s1 s2,s3
all_see s1 "$(status $n1 -- $n2 $n3)"
all_see s2 "$(status $n2 $n3 -- $n1)"
[[ $(apply s1 base-{1..100} guest-{1..40} 2>&1) == *"no majority"* ]] || fail "the cut-off node does not say that it is alone"
says "300 added" apply s2 base-{1..100} new-{1..300}

$NET heal
all_see "s1 s2 s3" "$(status $n1 $n2 $n3)"
for h in s1 s2 s3; do until_ok 60 has_users $h 440 || fail "$h lacks users"; done
is_pruned() { apply s2 base-{1..100} new-{1..300} && has_users s1 400; }
until_ok 30 is_pruned || fail "users of the other version are left: $(ctl s1 users list | grep -c guest)"
echo "ok: the set has forgotten no user"
