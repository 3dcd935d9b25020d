#!/bin/sh
# The commands `emqx` and `flockmq` of a package. Where systemd runs, root starts and stops the node as a service, so that systemd watches it.
program=/usr/lib/emqx/bin/emqx
[ "${0##*/}" != flockmq ] || program=/usr/lib/emqx/bin/flockmq

# is_service : false if the node does not run, or runs without systemd.
is_service() {
	case $(systemctl is-active emqx) in inactive | failed) return 1 ;; esac
}

# is_valid : true if a node can start with the configuration. Otherwise prints the faults.
is_valid() {
	found=$("$program" check_conf 2>&1) && return
	case $found in *" is ok"*) ;; *) echo "$found" >&2; return 1 ;; esac
}

# service start|restart : returns when the node serves.
service() {
	systemctl "$1" emqx && echo "$("$program" versions | sed 's/ (.*//') is started successfully!"
	exit
}

if [ "$(id -u)" != 0 ] || [ $# != 1 ]; then exec "$program" "$@"; fi
# The service could not change files of root.
if [ "$1" = foreground ]; then exec setpriv --reuid=emqx --regid=emqx --init-groups "$program" foreground; fi
# A unit that an operator has written for EMQ X 4.4 may call this command.
if [ -d /run/systemd/system ] && ! grep -q '/emqx\.service$' /proc/self/cgroup; then
	case $1 in
	start) "$program" ping >/dev/null 2>&1 || service start ;;
	stop) ! is_service || { systemctl stop emqx && echo ok; exit; } ;;
	restart | reboot)
		is_valid || exit
		is_service || "$program" stop >/dev/null 2>&1
		service restart
		;;
	esac
fi
exec "$program" "$1"
