#!/usr/bin/env bash
# Test: the release can be moved and copied; `make cluster` can be repeated; `make cluster-stop` leaves nothing running.
# Takes: 30 s
set -euo pipefail
cd "$(dirname "$0")/../.."
. tools/lib.sh
no_emqx_variables
fail() { echo "FAILED: $*" >&2; exit 1; }
dir=$(mktemp -d)
# The commands run in a tree of links with a _rel of its own: other tests copy the installation, and the user may have a cluster.
tree=$dir/tree
mkdir "$tree"
for entry in * .cargo; do [[ $entry == _rel ]] || ln -s "$PWD/$entry" "$tree/"; done
end() { end_node "$dir/moved here"; "$tree/tools/cluster.sh" stop >/dev/null 2>&1 || true; rm -rf "$dir"; }
trap end EXIT
for d in bin etc data log; do [[ -d $INSTALLATION/$d ]] || fail "no $INSTALLATION/$d"; done
# A build on Debian 12 has to run on Ubuntu 22.04 and Red Hat 9.7. Both have glibc 2.34, and the function of 2.35 that the unwinder
# needs. Packed relocations would need 2.36.
if [[ $(getconf GNU_LIBC_VERSION) == "glibc 2.36" ]]; then
	later=$(objdump -T $INSTALLATION/bin/emqx | grep -E 'GLIBC_2\.3[5-9]' | grep -v _dl_find_object || true)
	[[ -z $later ]] || fail "it needs a later glibc: $later"
	[[ $(readelf --dynamic $INSTALLATION/bin/emqx) != *RELR* ]] || fail "it has packed relocations"
fi
[[ -z $(ldd $INSTALLATION/bin/emqx | grep -vE 'linux-vdso|libc\.|libm\.|libgcc_s|libpthread|libdl|librt|ld-linux') ]] || fail "it needs more than libc: $(ldd $INSTALLATION/bin/emqx)"

echo "-- moved, under a path with a blank"
make_node "$dir/made" emqx23@127.0.0.1 listener.tcp.external=127.0.0.1:18995 \
	listener.ssl.external=127.0.0.1:18997 listener.ws.external=127.0.0.1:18998 listener.wss.external=127.0.0.1:18999
mv "$dir/made" "$dir/moved here"
(cd / && "$dir/moved here/bin/emqx" start | grep -q "is started successfully!") || fail "it does not start"
"$dir/moved here/bin/emqx_ctl" status | grep -qF "Node 'emqx23@127.0.0.1'" || fail "no status"
(cd "$dir" && "moved here/bin/emqx" stop | grep -qx ok) || fail "it does not stop"
rss() { awk '/VmRSS/{print $2}' "/proc/$1/status"; }

echo "-- make cluster, twice"
CARGO_TARGET_DIR=$(target_dir)
export CARGO_TARGET_DIR PROGRAM_IS_BUILT=1 INSTALLATION=_rel/quick/emqx
cd "$tree"
for i in 1 2; do
	make cluster >"$dir/said" 2>&1 || { cat "$dir/said"; fail "make cluster"; }
	grep -qxF "Cluster status: [{running_nodes,['emqx1@127.0.0.1','emqx2@127.0.0.1','emqx3@127.0.0.1']}]" "$dir/said" || { cat "$dir/said"; fail "no status"; }
	grep -q "arrived on node 1: hello/world from node 3" "$dir/said" || { cat "$dir/said"; fail "no message"; }
	mosquitto_pub -p 18831 -t hello/world -m "$(seq 100)" -q 1 -r
done
pids=()
for n in 1 2 3; do
	pids+=("$(_rel/cluster/$n/bin/emqx pid)")
	echo "node $n: $(rss "${pids[-1]}") kB resident"
done
echo "-- a release does not touch a node's data or what was edited"
retained=$(_rel/cluster/2/bin/emqx_ctl cluster status)
echo "%% edited" >>$INSTALLATION/etc/acl.conf
tools/release.sh quick >/dev/null
grep -q "%% edited" $INSTALLATION/etc/acl.conf || fail "an edited file was overwritten"
[[ $(_rel/cluster/2/bin/emqx_ctl cluster status) == "$retained" ]] || fail "the cluster changed"

echo "-- make cluster-stop"
make cluster-stop >/dev/null
for p in "${pids[@]}"; do gone "$p" || fail "make cluster-stop left a node running"; done
make cluster-stop >/dev/null || fail "a second stop fails"
