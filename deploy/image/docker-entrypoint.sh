#!/bin/sh
# Names the node as the image emqx/emqx:4.4 does, or with EMQX_COMPAT=5 as emqx/emqx:5 does,
# says why a volume cannot be written, and runs the command.
set -eu

# Prints the first IPv4 address of this container, or its first IPv6 address if it has no other.
address() {
	ip -o addr show scope global | awk '
		{ sub("/.*", "", $4); if (!($3 in first)) first[$3] = $4 }
		END { print "inet" in first ? first["inet"] : "inet6" in first ? first["inet6"] : "127.0.0.1" }'
}

# full_name DOMAIN : prints the name of this container in that domain, as /etc/hosts has it.
full_name() {
	awk -v head="$(hostname -s)." -v tail=".$1" '
		{ for (i = 2; i <= NF; i++) if (index($i, head) == 1 && substr($i, length($i) - length(tail) + 1) == tail) { print $i; exit } }
	' /etc/hosts
}

# explain DIR : says what to do if this user cannot write the directory. The node then fails, and knows nothing about volumes.
explain() {
	[ -d "$1" ] || return 0
	path=$(realpath "$1") probe=$1/.probe
	# A node that ran as another user has left its lock.
	[ ! -e "$1/lock" ] || path=$path/lock probe=$1/lock
	if why=$( (: >>"$probe") 2>&1); then
		rm -f "$1/.probe"
		return 0
	fi
	case $why in
	*Read-only*) echo "$path is read-only. Mount a volume or a tmpfs there." ;;
	*) echo "User $(id -u) cannot write $path, which belongs to user $(stat -c %u "$path")." \
		"Run \`chown -R $(id -u)\` on the volume, or start the container with \`--user $(stat -c %u "$path")\`." ;;
	esac >&2
}

if [ "${EMQX_COMPAT:-}" = 5 ]; then
	export EMQX_NAME="${EMQX_NAME:-emqx}"
	discovery=${EMQX_CLUSTER__DISCOVERY_STRATEGY:-}-${EMQX_CLUSTER__DNS__RECORD_TYPE:-}
else
	discovery=${EMQX_CLUSTER__DISCOVERY:-}-${EMQX_CLUSTER__DNS__TYPE:-}
fi

if [ -z "${EMQX_NODE_NAME:-}${EMQX_NODE__NAME:-}" ]; then
	host=${EMQX_HOST:-}
	# These strategies find nodes by names instead of addresses.
	[ -n "$host" ] || case $discovery-${EMQX_CLUSTER__K8S__ADDRESS_TYPE:-} in
	dns-srv-*) host=$(full_name "${EMQX_CLUSTER__DNS__NAME:-}") ;;
	k8s-*-dns)
		export EMQX_CLUSTER__K8S__SUFFIX="${EMQX_CLUSTER__K8S__SUFFIX:-pod.cluster.local}"
		host=$(address | tr .: --).${EMQX_CLUSTER__K8S__NAMESPACE:-default}.$EMQX_CLUSTER__K8S__SUFFIX
		;;
	k8s-*-hostname)
		export EMQX_CLUSTER__K8S__SUFFIX="${EMQX_CLUSTER__K8S__SUFFIX:-svc.cluster.local}"
		domain=${EMQX_CLUSTER__K8S__NAMESPACE:-default}.$EMQX_CLUSTER__K8S__SUFFIX
		host=$(full_name "$domain")
		if [ -z "$host" ]; then
			echo "/etc/hosts has no name $(hostname -s).SERVICE.$domain. The pod needs a StatefulSet with a serviceName." >&2
			exit 1
		fi
		;;
	esac
	export EMQX_NODE_NAME="${EMQX_NAME:-$(hostname -s)}@${host:-$(address)}"
fi

explain "${EMQX_NODE__DATA_DIR:-data}"
[ "${EMQX_LOG__TO:-console}" = console ] || explain "${EMQX_LOG__DIR:-log}"
# This volume comes from the image emqx/emqx:4.4. The node does not start without the users that it has.
if [ -z "${EMQX_COMPAT:-}" ] && [ -d "${EMQX_NODE__DATA_DIR:-data}/mnesia" ] && [ ! -d "${EMQX_NODE__DATA_DIR:-data}/store" ]; then
	/opt/emqx/bin/emqx import-4.4 --yes || true
fi
exec "$@"
