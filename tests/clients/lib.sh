# Provides two brokers for the tests of a client: A and B, as HOST:PORT. Sourced.
#
# BROKERS="host:port host:port" names running brokers; both may be the same. Otherwise two nodes of the release are
# started and joined, and stopped when the script ends. SETTINGS="key=value…" is added to their configuration.
# NODE_COUNT=3 adds a third node, C. ADMIN_PASSWORD replaces the password `public` of the dashboard. INTERNAL=1 adds a listener
# without a zone on the next port.
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
. tools/lib.sh
no_emqx_variables
LINK_PROGRAM=1
: "${TARGET_DIR:=$(target_dir)}"

# ten_ports : sets `ports` to the first of ten free ports in a row. A lock reserves them until this script ends.
ten_ports() {
	local base i folder=${TMPDIR:-/tmp}/flockmq-test-ports-$UID
	mkdir -p "$folder"
	for ((i = 0; i < 2000; i++)); do
		base=$((10000 + ($$ + i) % 2000 * 10))
		exec {ports_lock}>"$folder/$base"
		if flock -n "$ports_lock" && all_free "$base"; then
			ports=$base
			return 0
		fi
		exec {ports_lock}>&-
	done
	die "no ten free ports in a row"
}
all_free() {
	local p
	for ((p = $1; p < $1 + 10; p++)); do
		! grep -qE "^ *[0-9]+: [0-9A-F]+:$(printf %04X "$p") [0-9A-F:]+ 0A " /proc/net/tcp || return 1
	done
}

if [[ -n ${BROKERS:-} ]]; then
	read -r A B <<<"$BROKERS"
else
	nodes=$TARGET_DIR/clients/nodes-$$
	end() { end_node "$nodes/a"; end_node "$nodes/b"; end_node "$nodes/c"; rm -rf "$nodes"; }
	trap end EXIT
	names=() letters=(a b c)
	for n in "${letters[@]:0:${NODE_COUNT:-2}}"; do
		ten_ports
		make_node "$nodes/$n" "$n$((ports + 5 - 4370))@127.0.0.1" node.cookie=cookie-of-the-tests node.dist_use_interface=127.0.0.1 \
			listener.tcp.external="127.0.0.1:$ports" \
			listener.ssl.external="127.0.0.1:$((ports + 2))" listener.ws.external="127.0.0.1:$((ports + 3))" \
			listener.wss.external="127.0.0.1:$((ports + 4))" ${INTERNAL:+listener.tcp.internal="127.0.0.1:$((ports + 1))"} ${SETTINGS:-}
		set_key "$nodes/$n/etc/plugins/emqx_management.conf" management.listener.http "127.0.0.1:$((ports + 6))"
		set_key "$nodes/$n/etc/plugins/emqx_dashboard.conf" dashboard.listener.http "127.0.0.1:$((ports + 7))"
		[[ -z ${ADMIN_PASSWORD:-} ]] || set_key "$nodes/$n/etc/plugins/emqx_dashboard.conf" dashboard.default_user.password "$ADMIN_PASSWORD"
		"$nodes/$n/bin/emqx" start
		names+=("$n$((ports + 5 - 4370))@127.0.0.1")
		case $n in
		a) A=127.0.0.1:$ports ;;
		b) B=127.0.0.1:$ports ;;
		c) C=127.0.0.1:$ports ;;
		esac
		[[ $n == a ]] || "$nodes/$n/bin/emqx_ctl" cluster join "${names[0]}"
	done
fi

host() { echo "${1%:*}"; }
port() { echo "${1##*:}"; }

# routed FILTER : waits until B has the route of a subscription on A. The SUBACK does not wait for that.
routed() {
	[[ -n ${BROKERS:-} ]] || until_ok 10 routed_now "$1"
}
routed_now() { "$nodes/b/bin/emqx_ctl" routes show "$1" | grep -qF "$1 -> a"; }

# gateway_ports PLUGIN : moves a gateway of A to 127.0.0.1:$gateway, and its DTLS to $gateway_dtls. Examples get the MQTT port of B.
gateway_ports() {
	[[ -z ${BROKERS:-} ]] || { echo "needs nodes of its own"; exit 77; }
	local n file
	mqtt=$(port "$B")
	# B gets ports of its own too, for tests that load the plugin on both nodes.
	for n in "b:$B" "a:$A"; do
		file=$nodes/${n%%:*}/etc/plugins/$1.conf
		gateway=$(($(port "$n") + 8)) gateway_dtls=$(($(port "$n") + 9))
		case $1 in
		emqx_sn)
			set_key "$file" mqtt.sn.port "127.0.0.1:$gateway"
			set_key "$file" mqtt.sn.predefined.topic.2 /predefined/topic/name/nice
			;;
		emqx_stomp)
			set_key "$file" stomp.listener "127.0.0.1:$gateway"
			set_key "$file" stomp.default_user.passcode guest
			;;
		*)
			set_key "$file" "${1#emqx_}.bind.udp.1" "127.0.0.1:$gateway"
			set_key "$file" "${1#emqx_}.bind.dtls.1" "127.0.0.1:$gateway_dtls"
			;;
		esac
	done
}

# routed_to_b FILTER : waits until A has the route of a subscription on B.
routed_to_b() { until_ok 30 routed_to_b_now "$1"; }
routed_to_b_now() { "$nodes/a/bin/emqx_ctl" routes show "$1" | grep -qF "$1 -> b"; }

# blocks LANGUAGE FILE : the lines of its code blocks, without comments.
blocks() { awk -v start="\`\`\`$1" '$0 == start {on = 1; next} $0 == "```" {on = 0} on' "$2" | sed 's/ *# .*//'; }

# own_ports TEXT : the text with the MQTT port $mqtt, and with the ports of `gateway_ports`.
own_ports() {
	local script="s/-p 1883\b/-p $mqtt/g"
	[[ -z ${gateway:-} ]] || script+="; s/\b(1884|5683|61613)\b/$gateway/g; s/\b5684\b/$gateway_dtls/g"
	sed -E "$script" <<<"$1"
}

# in_node COMMAND : its output.
in_node() { (timeout 60 bash -c "$(own_ports "$1")" 2>&1 || true) | lasting; }
# The time of day, the version and the name of the node are not compared.
lasting() { sed -E 's/[0-9]{4}-[0-9]{2}-[0-9]{2} [0-9:]{8}/TIME/g; s/FlockMQ [0-9.]+/FlockMQ VERSION/; s/^Reloaded on .*/Reloaded/'; }

# check COMMAND TEXT
check() {
	local got want
	got=$(in_node "$1") want=$(own_ports "$2" | lasting)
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
		conf:*) set_key "$file" "${line%% = *}" "$(own_ports "${line#* = }")" ;;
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
