#!/usr/bin/env bash
# Test: a cluster with the shipped cookie upgrades node by node, makes one secret, takes its absent member back, and can go back.
# Takes: 90 s
set -euo pipefail
COOKIE=
. "$(dirname "$0")/../lab/lib.sh"
. tests/upgrade/lib.sh
lab 5
s1=emqx@s1.emqx.io s2=emqx@s2.emqx.io s3=emqx@s3.emqx.io s4=emqx@s4.emqx.io
three=$(status $s1 $s2 $s3) four=$(status $s1 $s2 $s3 $s4)
install() { cp --remove-destination "$2/bin/emqx" "$DIR/$1/bin/"; }
change() { stop "$1"; install "$1" "$2"; start "$1"; }
secrets_of() { cat "$DIR/$1"/log/emqx.log.[0-9]* | grep -c "has a secret of its own" || true; }
has_secret() { (($(secrets_of "$1") == 1)); }

for h in s1 s2 s3 s4 s5; do INSTALLATION=$old node $h emqx@$h.emqx.io cluster.autoclean=5s; start $h; done
grep -qx "node.cookie = emqxsecretcookie" "$DIR/s1/etc/emqx.conf" || skip "needs a release that ships a cookie"
for h in s2 s3 s4; do says "Join the cluster successfully." ctl $h cluster join $s1; done
ctl s1 users add pump-7 secret-7
retain s1 kept old
until_ok 10 has_retained s4 kept old

echo "-- one member is away, and the others upgrade"
stop s4
for h in s1 s2 s3; do
	(($(secrets_of s1) == 0)) || fail "there is a secret although $h runs the old program"
	change $h "$new"
	all_see "s1 s2 s3" "$three"
	arrives s1 s2 s3
	arrives s3 s1 s2
	[[ $h == s3 ]] || says "no secret of its own" ctl s1 security
done
for h in s1 s2 s3; do until_ok 60 has_secret $h || fail "$h has changed its secret $(secrets_of $h) times"; done
[[ $(ctl s1 security) != *"no secret of its own"* ]] || fail "the finding stays"

echo "-- the shipped cookie opens nothing, with either program"
for program in "$old" "$new"; do
	change s5 "$program"
	! ctl s5 cluster join $s2 || fail "a stranger has joined"
done
all_see "s1 s2 s3" "$three"

echo "-- the member that autoclean has removed returns with the old program, and gets the secret with the new one"
start s4
all_see "s1 s2 s3 s4" "$four"
arrives s4 s1 s2
arrives s3 s4
change s4 "$new"
all_see "s1 s2 s3 s4" "$four"
for h in s1 s2 s3 s4; do until_ok 10 has_secret $h || fail "$h has changed its secret $(secrets_of $h) times"; done
says "with keys that the nodes make" ctl s4 cluster doctor $s1

echo "-- the way back"
for h in s1 s2 s3 s4; do
	change $h "$old"
	all_see "s1 s2 s3 s4" "$four"
	arrives s1 s2 s4
	arrives s4 s1
done
says pump-7 ctl s4 users list
has_retained s4 kept old
