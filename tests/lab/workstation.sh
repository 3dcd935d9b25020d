# Runs the commands of a page of the manual, as an operator does from a workstation. Sourced after lib.sh; call `workstation` first.

# workstation : creates the hosts s1 to s3, and puts a built release on the workstation, which is $DIR/cli.
workstation() {
	local h
	NET=$PWD/$NET
	lab 3
	mkdir -p "$DIR"/{s1,s2,s3,cli/_rel/emqx}
	cp -R "$INSTALLATION"/{bin,etc} "$DIR/cli/_rel/emqx"
	# A failed test prints the log files that it finds here.
	for h in s1 s2 s3; do ln -s emqx/log "$DIR/$h/log"; done
}

# These functions replace the programs of the workstation. The home directory on a host is $DIR/HOST.
ssh() { on "${1%%.*}" bash -c "${*:2}"; }
scp() { local to=${*: -1}; cp "${@:1:$#-1}" "$DIR/${to%%.*}/${to#*:}"; }
mosquitto_pub() { LAB_TIMEOUT=$COMMAND_LIMIT $NET exec cli env -C "$PWD" mosquitto_pub "$@"; }
mosquitto_sub() { LAB_TIMEOUT=$COMMAND_LIMIT $NET exec cli env -C "$PWD" mosquitto_sub "$@"; }

is_ready() { on "$1" curl -fsS http://127.0.0.1:8081/ready; }
public_ports() { on "$1" ss -Hltn | awk '$4 !~ /^127\./ {sub(/.*:/, "", $4); print $4}' | sort -nu | xargs; }

# run_page FILE COUNT : runs the `sh` blocks, and calls `check COMMAND TEXT` for each command of a `console` block. Expects COUNT of those.
run_page() {
	local lines line checked=0 language='' command='' text=''
	mapfile -t lines <"$1"
	cd "$DIR/cli"
	for line in "${lines[@]}"; do
		case $language:$line in
		:'```'*) language=${line#'```'} command='' text='' ;;
		sh:'```') HOME=$DIR/cli eval "$text"; language='' ;;
		console:'```') check_command; language='' ;;
		console:'$ '*) check_command; command=${line#'$ '} text='' ;;
		*) text+=$line$'\n' ;;
		esac
	done
	((checked >= $2)) || fail "the page has only $checked commands with output"
}

check_command() {
	[[ -n $command ]] || return 0
	check "$command" "$text" || fail "the output differs from the page: $command"
	checked=$((checked + 1))
	echo "ok: $command"
}
