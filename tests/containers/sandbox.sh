#!/usr/bin/env bash
# Runs a command on a host of its own, on which Docker, Podman or a kubelet cannot change this machine.
#
# Usage: tests/containers/sandbox.sh DIR COMMAND...     as root; DIR gets the files that the host writes
#
# The host has its own processes, mounts and cgroups, and a network without a way out. All of them end with the command.
set -euo pipefail
. "$(dirname "$0")/../../tools/lib.sh"
dir=$1

# hierarchies : prints the mount point, the type and the controllers of each cgroup hierarchy, and the cgroup of this process in it.
hierarchies() {
	local controllers path type point
	while IFS=: read -r _ controllers path; do
		if [[ -n $controllers ]]; then type=cgroup; else type=cgroup2; fi
		point=$(findmnt -nf -o TARGET -t $type ${controllers:+-O "$controllers"}) || continue
		echo "$point $type ${controllers:-rw} $path"
	done </proc/self/cgroup
}

make_cgroups() {
	local point type path file
	hierarchies >"$dir/hierarchies"
	while read -r point type _ path; do
		# With version 2, a cgroup that has processes cannot pass controllers on.
		[[ $type == cgroup ]] || path=${path%/*}
		mkdir "$point$path/fmq$$" || { echo "this machine allows no new cgroups"; exit 77; }
		cgroups+=("$point$path/fmq$$")
		for file in cpuset.cpus cpuset.mems; do
			[[ $type == cgroup2 || ! -e $point$path/$file ]] || cat "$point$path/$file" >"${cgroups[-1]}/$file"
		done
	done <"$dir/hierarchies"
}

end() {
	local cgroup
	[[ -z $host ]] || kill -KILL "$host" 2>/dev/null || true
	for cgroup in "${cgroups[@]}"; do until_ok 20 find "$cgroup" -depth -type d -delete || true; done
}

mount_files() {
	local path setting
	mkdir -p "$dir"/{etc,etc.work,home}
	mount -t overlay -o "lowerdir=/etc,upperdir=$dir/etc,workdir=$dir/etc.work" none /etc
	rm -rf /etc/{docker,containerd,cni,kubernetes}
	mount -t tmpfs none /run
	for path in /var/{lib,log,cache,tmp}; do
		mkdir -p "$dir$path"
		mount --bind "$dir$path" "$path"
	done
	# The kubelet and dockerd would set these for the whole machine. They find plain files with the values that they want.
	for setting in vm/{overcommit_memory=1,panic_on_oom=0} kernel/{panic=10,panic_on_oops=1,keys/root_max{keys=1000000,bytes=25000000}}; do
		path=$(mktemp -p /run)
		echo "${setting#*=}" >"$path"
		mount --bind "$path" "/proc/sys/${setting%=*}"
	done
}

mount_cgroups() {
	local point type controllers pid
	umount --lazy /sys
	mount -t sysfs none /sys
	mount -t tmpfs none /sys/fs/cgroup
	while read -r point type controllers _; do
		mkdir -p "$point"
		mount -t "$type" -o "$controllers" none "$point"
	done <"$dir/hierarchies"
	[[ -e /sys/fs/cgroup/cgroup.controllers ]] || return 0
	mkdir /sys/fs/cgroup/init
	for pid in 1 $$; do echo $pid >/sys/fs/cgroup/init/cgroup.procs; done
	sed -E 's/\w+/+&/g' /sys/fs/cgroup/cgroup.controllers >/sys/fs/cgroup/cgroup.subtree_control
}

make_network() {
	hostname sandbox
	rm -f /etc/{hosts,resolv.conf}
	printf '%s\n' "127.0.0.1 localhost" "$SANDBOX_ADDRESS sandbox" >/etc/hosts
	echo "nameserver $SANDBOX_ADDRESS" >/etc/resolv.conf
	ip link add eth0 type veth peer name nowhere
	ip address add "$SANDBOX_ADDRESS/24" dev eth0
	printf 'link set %s up\n' lo eth0 nowhere | ip -batch -
	ip route add default via "${SANDBOX_ADDRESS%.*}.1"
	echo 1 >/proc/sys/net/ipv4/ip_forward
}

# The script runs a second time in the new namespaces, as the first child of their init process.
if (($$ == 2)) && [[ -n ${SANDBOX_ADDRESS:-} ]]; then
	mount_files
	mount_cgroups
	mount --make-rshared /
	make_network
	exec "${@:2}"
fi

namespaces=(unshare --net --mount --uts --ipc --cgroup --pid --fork --kill-child --mount-proc)
"${namespaces[@]}" true || { echo "this kernel or container allows no namespaces"; exit 77; }
cgroups=() host=
trap end EXIT
trap 'exit 130' INT TERM
make_cgroups
(
	for cgroup in "${cgroups[@]}"; do echo $BASHPID >"$cgroup/cgroup.procs"; done
	# Variables such as DOCKER_HOST and KUBECONFIG would lead to the caller's own servers.
	exec env -i PATH="$PATH" HOME="$dir/home" SANDBOX_ADDRESS=192.0.2.2 "${namespaces[@]}" catatonit -- "$0" "$@"
) &
host=$! rc=0
wait $host || rc=$?
host=
exit $rc
