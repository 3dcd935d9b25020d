#!/usr/bin/env bash
# Test: a program alone, one from the archive and one from `emqx init` run without further steps, and form a cluster.
# Takes: 135 s
set -euo pipefail
. "$(dirname "$0")/../lab/lib.sh"
lab 3
export EMQX_NODE_COOKIE=cookie-of-the-lab EMQX_ALLOW_ANONYMOUS=true
mkdir -p "$DIR"/{s1,s2,s3}
name_of() { echo "emqx@$1.emqx.io"; }

echo "-- s1: the program in an empty directory"
cp "$INSTALLATION/bin/emqx" "$DIR/s1/"
says "Data: $DIR/s1/data" on s1 env EMQX_NODE_NAME=emqx@s1.emqx.io ./emqx start
on s1 mosquitto_sub -t hello/# -C 1 -W 60 >"$DIR/got" &
subscriber=$!
until_ok 10 on s1 sh -c './emqx ctl routes list | grep -q hello'
on s1 mosquitto_pub -t hello/world -m hi
wait $subscriber
[[ $(cat "$DIR/got") == hi ]] || fail "the message did not arrive"
on s1 mosquitto_sub -i device -c -q 1 -t orders -E
on s1 mosquitto_pub -q 1 -t orders -m kept
on s1 ./emqx stop
on s1 env EMQX_NODE_NAME=emqx@s1.emqx.io ./emqx start
prints kept on s1 mosquitto_sub -i device -c -q 1 -t orders -C 1 -W 20

echo "-- s2: the archive"
own_image_storage
tools/dist.sh "$DIR/dist" >"$DIR/said" || fail "tools/dist.sh: $(cat "$DIR/said")"
(cd "$DIR/dist" && sha256sum --check --quiet SHA256SUMS)
tar -xzf "$DIR"/dist/flockmq-*-linux-*.tar.gz -C "$DIR/s2" --strip-components 1
start s2 EMQX_NODE_NAME=emqx@s2.emqx.io

echo "-- s3: another installation by emqx init"
says "bin/emqx start" "$DIR/s1/emqx" init "$DIR/s3"
start s3 EMQX_NODE_NAME=emqx@s3.emqx.io

for h in s2 s3; do says "Join the cluster successfully." on $h env EMQX_NODE_NAME=emqx@$h.emqx.io ./bin/emqx_ctl cluster join emqx@s1.emqx.io; done
arrives s3 s1 s2
arrives s2 s3
for h in s2 s3; do on $h env EMQX_NODE_NAME=emqx@$h.emqx.io ./bin/emqx stop; done
on s1 ./emqx stop

echo "-- cargo install finds the programs, from the repository and from a folder"
for source in --git="file://$PWD" --path="$PWD"; do
	RUSTC_BOOTSTRAP=1 $CARGO install "$source" --locked --root "$DIR/cargo" -Z unstable-options --dry-run >"$DIR/said" 2>&1 || fail "$(cat "$DIR/said")"
	for program in emqx emqx_ctl flockmq; do grep -q "Installing $DIR/cargo/bin/$program$" "$DIR/said" || fail "no $program: $(cat "$DIR/said")"; done
done
