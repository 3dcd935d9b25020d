# Provides two joined nodes and a browser for the tests of the dashboard. Sourced; ../lib.sh explains SETTINGS and NODE_COUNT.
#
# With PROXY=1 the browser reaches each node through nginx, with the block of docs/guide/http-api.md. MOUNT=acme/ gives the clients
# that mount point. With PROXY=balancer the requests go to all nodes in turn.
if [[ -n ${PROXY:-} ]]; then
	nginx=$(PATH=$PATH:/usr/sbin command -v nginx) || { echo "there is no nginx"; exit 77; }
	# The shipped password does not count behind a proxy.
	export ADMIN_PASSWORD=behind-a-proxy-1
fi
INTERNAL=1
[[ -z ${MOUNT:-} ]] || SETTINGS+=" zone.external.mountpoint=$MOUNT"
. "$(dirname "${BASH_SOURCE[0]}")/../lib.sh"
[[ -z ${BROKERS:-} ]] || { echo "it needs the dashboard of a node of its own"; exit 77; }
browser=$(command -v chromium || command -v chromium-browser || command -v google-chrome) || { echo "there is no browser"; exit 77; }

# start_proxy : nginx on $PROXY_PORT for the first node, and on the next ports for the others. It ends with this script.
start_proxy() {
	local address kind path at balance= folder=$nodes/nginx
	ten_ports
	export PROXY_PORT=$ports
	at=$ports
	mkdir "$folder"
	path=$(sed -n 's/^listener.ws.external.mqtt_path = //p' "$nodes/a/etc/emqx.conf")
	{
		echo "daemon off; master_process off; user $(id -un); pid $folder/pid; events {} http { access_log off;"
		for kind in client_body proxy fastcgi uwsgi scgi; do echo "${kind}_temp_path $folder/$kind;"; done
		if [[ $PROXY == balancer ]]; then
			balance='s|127.0.0.1:18083|nodes|;'
			echo "upstream nodes { $(for address in "$A" "$B" ${C:-}; do echo "server 127.0.0.1:$(($(port "$address") + 7));"; done) }"
		fi
		for address in "$A" "$B" ${C:-}; do
			echo "server { listen 127.0.0.1:$((at++)); location = / { return 302 /broker; } location / { return 404; }"
			blocks nginx docs/guide/http-api.md |
				sed "$balance s|:18083|:$(($(port "$address") + 7))|; s|:8083/mqtt|:$(($(port "$address") + 3))${path:-/mqtt}|"
			echo "}"
		done
		echo "}"
	} >"$folder/nginx.conf"
	setpriv --pdeathsig KILL "$nginx" -e stderr -c "$folder/nginx.conf" &
	until_ok 10 test -s "$folder/pid"
}
[[ -z ${PROXY:-} ]] || start_proxy

# browse TOPIC... : runs the steps in these files of this folder. TOPICS="a b" selects other files; ../dashboard.js has more options.
browse() {
	TOPICS=${TOPICS:-$*} TOOLS=$TARGET_DIR/pages BROWSER=$browser MOUNT=${MOUNT:-} \
		node tests/clients/dashboard.js "$nodes/a" "$(port "$A")" "$nodes/b" "$(port "$B")" ${C:+"$nodes/c" "$(port "$C")"}
}
