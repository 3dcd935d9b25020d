#!/usr/bin/env bash
# Test: the publishers and workers of examples/ over TLS: queued jobs, crashes before the PUBACK, shared work and refusals.
# Takes: 25 s
#
# PAHO_JAR names another copy of Paho for Java than the one that tools/setup.sh installs.
set -euo pipefail
[[ -z ${BROKERS:-} ]] || { echo "needs nodes of its own"; exit 77; }
NODE_COUNT=1 SETTINGS="allow_anonymous=false broker.shared_subscription_strategy=round_robin"
. "$(dirname "$0")/lib.sh"
: "${PAHO_JAR:=$TARGET_DIR/clients/java/org.eclipse.paho.mqttv5.client.jar}"
guide=$PWD/docs/guide/applications.md
trap 'kill -KILL $(jobs -p) 2>/dev/null || true; end' EXIT

# An ES module finds its packages only in the folders above it.
cp -R examples "$nodes/a/"
cd "$nodes/a"
ln -s "$TARGET_DIR/clients/js/node_modules" .
export PYTHONPATH=$TARGET_DIR/clients/paho2
export MQTT_HOST=127.0.0.1 MQTT_PORT=$(($(port "$A") + 2)) MQTT_CA=etc/certs/cacert.pem MQTT_USERNAME=app MQTT_PASSWORD=secret

ctl() { quiet "emqx_ctl $*" bin/emqx_ctl "$@"; }
ctl users add app secret
printf '%s\n' '{allow, all, pubsub, ["users/${username}/#"]}.' '{deny, all}.' >etc/acl.conf
ctl modules reload emqx_mod_acl_internal
# The certificate does not name this address.
ctl conf set "listener.ssl.unnamed=127.0.0.2:$MQTT_PORT" listener.ssl.unnamed.zone=external \
	listener.ssl.unnamed.certfile=etc/certs/cert.pem listener.ssl.unnamed.keyfile=etc/certs/key.pem
quiet "no other CA" openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=other -keyout other.key -out other.pem
# A worker that opens this pipe blocks in the middle of its job, because the pipe has no reader.
mkfifo blocked

# has FILE LINE... : waits until the file has these lines.
has() {
	local line
	for line in "${@:2}"; do until_ok 20 grep -qxF "$line" "$1" || die "$1 lacks \"$line\": $(cat "$1" "$language"-*.log)"; done
}

# start_worker NUMBER FILE : sets `pid` and `log`.
start_worker() {
	log=$language-$1.log
	: >"$log"
	"${worker[@]}" "$language-$1" "$topic" "$2" >>"$log" 2>&1 &
	pid=$!
}

crash() { kill -KILL "$1"; wait "$1" 2>/dev/null || true; }

publish() {
	local said
	said=$(timeout 60 "${publisher[@]}" "$topic" "$@") || die "the publisher failed: $said"
	[[ $said == "$(printf 'sent %s\n' "$@")" ]] || die "the publisher printed: $said"
}

# fails PATTERN COMMAND... : the command exits with 1, names that cause, and reports no message as sent.
fails() {
	local said status=0
	said=$(timeout 60 env "${@:2}" 2>&1) || status=$?
	((status == 1)) && grep -qiE "$1" <<<"$said" && ! grep -q '^sent ' <<<"$said" || die "${*:2} exited with $status: $said"
}

# both_fail PATTERN VARIABLE=VALUE
both_fail() {
	fails "$1" "$2" "${publisher[@]}" "$topic" refused
	fails "$1" "$2" "${worker[@]}" "$language-refused" "$topic" /dev/null
}

# check_examples LANGUAGE : tests the commands in the arrays `publisher` and `worker`.
check_examples() {
	local language=$1 topic=users/app/$1 first=$1-1.txt second=$1-2.txt pid log first_pid status=0

	echo "-- $language: jobs wait for an absent worker"
	start_worker 1 "$first"
	has "$log" subscribed
	crash "$pid"
	publish away-1 away-2
	start_worker 1 "$first"
	has "$first" away-1 away-2
	crash "$pid"

	echo "-- $language: a job returns after a crash and after an error"
	# The crash above may have come before the last PUBACK, so a new group starts with an empty queue.
	ctl clients kick "$language-1" --yes
	topic+=/crash
	start_worker 1 blocked
	has "$log" subscribed
	publish again
	has "$log" "processing again"
	crash "$pid"
	fails missing/file "${worker[@]}" "$language-1" "$topic" missing/file
	start_worker 1 "$first"
	has "$first" again
	first_pid=$pid

	echo "-- $language: two workers divide the jobs, and acknowledge them"
	start_worker 2 "$second"
	has "$log" subscribed
	# These are more jobs than fit in flight, so a worker that never acknowledges cannot finish.
	publish job-{1..100}
	until_ok 20 each_job_once "$first" "$second" || die "jobs are missing or repeated: $(cat "$first" "$second")"
	grep -q ^job- "$first" && grep -q ^job- "$second" || die "one worker got all jobs"
	crash "$first_pid"

	echo "-- $language: a lost connection and each refusal give status 1"
	ctl clients kick "$language-2" --yes
	until_ok 20 gone "$pid" || die "the worker runs without a connection"
	wait "$pid" || status=$?
	((status == 1)) || die "the worker exited with $status: $(cat "$log")"
	fails 'not authorized|0x87' "${publisher[@]}" users/other refused
	fails 'not authorized|0x87' "${worker[@]}" "$language-refused" users/other /dev/null
	both_fail 'bad user name or password' MQTT_PASSWORD=wrong
	both_fail 'certificate|certification path' MQTT_CA=other.pem
	both_fail '(mismatch|not match|names matching).*127\.0\.0\.2' MQTT_HOST=127.0.0.2
}
each_job_once() { [[ $(cat "$@" | grep ^job- | sort) == "$(printf '%s\n' job-{1..100} | sort)" ]]; }

echo "-- the guide"
# The node above replaces the first block of the page. The last lines wait for the result, and end the worker.
timeout 60 bash -ec "trap 'kill \$!' EXIT
$(blocks sh "$guide" | sed -n '/worker\.py/,$p')
until grep -qsx job-2 done.txt; do sleep 0.1; done" || die "the example of the guide failed: $(cat worker.log)"

publisher=(python3 examples/python/publisher.py) worker=(python3 examples/python/worker.py)
check_examples python

publisher=(node examples/javascript/publisher.mjs) worker=(node examples/javascript/worker.mjs)
check_examples javascript

[[ -e $PAHO_JAR ]] || { echo "Python and JavaScript passed, but Paho for Java is not installed"; exit 77; }
javac -Xlint:all -Werror -cp "$PAHO_JAR" -d classes examples/java/*.java
publisher=(java -cp "$PAHO_JAR:classes" Publisher) worker=(java -cp "$PAHO_JAR:classes" Worker)
check_examples java
