#!/usr/bin/env bash
# Test: the cookie, the certificates between the nodes and those of a listener change node by node.
# Takes: 65 s
set -euo pipefail
. "$(dirname "$0")/lib.sh"
. tests/lab/certificates.sh
story 3 cluster.proto_dist=inet_tls node.ssl_dist_optfile=etc/ssl_dist.conf \
	listener.ssl.external.certfile=etc/dist/cert.pem listener.ssl.external.keyfile=etc/dist/key.pem \
	listener.ssl.external.cacertfile=etc/dist/ca.pem
install_nodes s1 s2 s3
authority "$DIR/ca"
for h in s1 s2 s3; do certificate "$DIR/ca" $h; done
form_cluster s1 s2 s3
begin_traffic
clients archive away

step "new certificates"
for h in s1 s2 s3; do certificate "$DIR/ca" $h; done
says "" ctl s1 pem_cache clean all
served() { on "$1" openssl s_client -connect 127.0.0.1:8883 </dev/null 2>/dev/null | openssl x509; }
for h in s1 s2 s3; do equal "certificate of $h" "$(served $h)" "$(cat "$DIR/$h/etc/dist/cert.pem")"; done

step "a new cookie; the restarts also renew the links"
configure node.cookie_accept new-cookie s1 s2 s3
restart_in_turn s1 s2 s3
configure node.cookie new-cookie s1 s2 s3
configure node.cookie_accept cookie-of-the-lab s1 s2 s3
restart_in_turn s1 s2 s3
sed -i '/^node.cookie_accept/d' "$DIR"/s?/etc/emqx.conf
restart_in_turn s1
end_traffic
