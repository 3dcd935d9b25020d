# Certificates for the nodes of the lab. Sourced after lib.sh.

# authority DIR : creates a CA. certificate CA_DIR HOST : writes the host's certificate to the node's etc/dist.
authority() {
	mkdir -p "$1"
	openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 90 -subj "/CN=authority of the lab" \
		-keyout "$1/ca.key" -out "$1/ca.pem" 2>/dev/null
}
certificate() {
	local to=$DIR/$2/etc/dist
	mkdir -p "$to"
	openssl req -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -subj "/CN=$2.emqx.io" -keyout "$to/key.pem" -out "$to/csr" 2>/dev/null
	openssl x509 -req -in "$to/csr" -CA "$1/ca.pem" -CAkey "$1/ca.key" -CAcreateserial -days 90 -out "$to/cert.pem" \
		-extfile <(echo "subjectAltName=DNS:$2.emqx.io,IP:$($NET addr "$2")") 2>/dev/null
	cp "$1/ca.pem" "$to/ca.pem"
	cat >"$DIR/$2/etc/ssl_dist.conf" <<-T
	%% As in 4.4: Erlang terms.
	[{server,
	  [{certfile, "etc/dist/cert.pem"},
	   {keyfile, "etc/dist/key.pem"},
	   {cacertfile, "etc/dist/ca.pem"},
	   {verify, verify_peer}, {fail_if_no_peer_cert, true},
	   {secure_renegotiate, true}, {depth, 1}]},
	 {client,
	  [{certfile, "etc/dist/cert.pem"},
	   {keyfile, "etc/dist/key.pem"},
	   {cacertfile, "etc/dist/ca.pem"},
	   {verify, verify_peer},
	   {secure_renegotiate, true}]}].
	T
}
