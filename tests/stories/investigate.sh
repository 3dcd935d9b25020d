#!/usr/bin/env bash
# Test: an operator looks into clients and topics of a running cluster, limits and disconnects a client, and restarts listeners.
# Takes: 20 s
set -euo pipefail
. "$(dirname "$0")/lib.sh"
story 2
cluster s1 s2
begin_traffic
LAB_TIMEOUT=300 $NET exec cli mosquitto_sub -h s2.emqx.io -V 5 -i screen -q 1 -t plant/state >"$DIR/screen" &
eventually shows connected=true ctl s2 clients show screen
api() { http s1 "/api/v4/$1" -u admin:public "${@:2}"; }

step "log level, traces and measurements"
for h in s1 s2; do says debug ctl $h log set-level debug; done
says successfully ctl s2 trace start client screen log/screen.log
says successfully ctl s1 traces start all topic 'chaos/#'
says ok ctl s1 topic-metrics add chaos/0/odd
says successfully ctl s1 modules load emqx_mod_slow_subs
eventually says "has published it" ctl s2 message follow 'chaos/#' 2
mqtt pub s1 -t plant/state -m on
eventually grep -q "SEND PUBLISH" "$DIR/s2/log/screen.log"
eventually grep -rq "PUBLISH" "$DIR"/s?/data/trace
eventually eval 'ctl s2 topic-metrics list | grep -E "^chaos/0/odd +[1-9]"'
shows '"code":0' api slow_subscriptions
says allow ctl s2 acl explain screen subscribe plant/state
clients settle
says successfully ctl s2 trace stop client screen
says successfully ctl s2 traces stop all
for h in s1 s2; do says warning ctl $h log set-level warning; done

step "a limit for one client, and a disconnect"
shows '"code":0' api clients/screen/ratelimit -d '{"conn_messages_in": "100,10s"}'
says ok ctl s2 clients kick screen --yes
eventually shows "An operator or a ban" api clients/screen/history

step "the listeners of a node close, and open again"
listeners=$(ctl s2 listeners | grep '^mqtt:')
for listener in $listeners; do says "" ctl s2 listeners stop "$listener"; done
eventually is_unready s2
clients settle
for listener in $listeners; do says "" ctl s2 listeners start "$listener"; done
says "" ctl s1 listeners restart mqtt:tcp:external
end_traffic
