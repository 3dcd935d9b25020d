# Docker and Podman in the sandbox. Sourced after lib.sh.
IMAGE=$(sed -n 's/^ *image: //p' deploy/compose.yaml)

start_docker() {
	start_containerd
	daemon dockerd --containerd /run/containerd/containerd.sock
	patiently docker info
	docker version --format 'Docker {{.Server.Version}}'
}

load_image() { "$1" load --quiet --input "$DIR"/new/*.tar; }

# try_image ENGINE : runs the commands of docs/guide/install.md.
try_image() {
	local engine=$1 listener open=(--env EMQX_ALLOW_ANONYMOUS=true)
	load_image "$engine"

	step "a container serves, and stops with status 0"
	run_node "${open[@]}" --volume emqx-data:/opt/emqx/data
	says "uid=1000(emqx)" "$engine" exec emqx id
	leave_messages "$SANDBOX_ADDRESS"
	stop_node

	step "a new container without privileges has another node name and the same data"
	run_node "${open[@]}" --volume emqx-data:/opt/emqx/data --read-only --cap-drop ALL --security-opt no-new-privileges
	expect_messages "$SANDBOX_ADDRESS"
	stop_node

	step "any user can run it, and SIGHUP reads a mounted file again"
	install -m 644 release/etc/emqx.conf /run/emqx.conf
	set_key /run/emqx.conf allow_anonymous true
	run_node --user 123456 --volume /run/emqx.conf:/opt/emqx/etc/emqx.conf:ro
	cat release/etc/emqx.conf >/run/emqx.conf
	"$engine" kill --signal HUP emqx
	patiently refuses_anonymous
	stop_node

	step "the gateways load, and a CoAP device reaches a published UDP port"
	run_node "${open[@]}" --read-only --cap-drop ALL --publish 5683:5683/udp --env EMQX_LOADED_PLUGINS=emqx_sn,emqx_stomp,emqx_coap,emqx_lwm2m \
		--env EMQX_LWM2M__BIND__UDP__1=0.0.0.0:5783 --env EMQX_LWM2M__BIND__DTLS__1=0.0.0.0:5784
	for listener in mqttsn:udp stomp:tcp {coap,lwm2m}:{udp,dtls}; do says "$listener" "$engine" exec emqx emqx_ctl listeners; done
	coap -m put -t 42 -e on
	prints on coap -m get
	stop_node

	step "an invalid setting ends it with status 1"
	refuses "" "$engine" run --rm --env EMQX_LISTENER__TCP__EXTERNAL=nowhere "$IMAGE"
}

run_node() {
	"$engine" run --detach --name emqx --stop-timeout 35 --publish 1883:1883 "$@" "$IMAGE"
	patiently is_healthy
	patiently publish
}
stop_node() {
	"$engine" stop emqx
	prints 0 "$engine" inspect --format '{{.State.ExitCode}}' emqx
	"$engine" rm emqx
}
is_healthy() {
	"$engine" logs emqx
	# Podman leaves the schedule of its health checks to systemd.
	[[ $engine == docker ]] || podman healthcheck run emqx
	[[ $("$engine" inspect --format '{{.State.Health.Status}}' emqx) == healthy ]]
}
publish() { mosquitto_pub -h "$SANDBOX_ADDRESS" -q 1 -t a -m b; }
coap() { coap-client-notls "$@" "coap://$SANDBOX_ADDRESS/ps/lamp?c=switch"; }
refuses_anonymous() { [[ $(publish 2>&1) == *"not authorised"* ]]; }
