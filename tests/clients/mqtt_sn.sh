#!/usr/bin/env bash
# Test: mqtt-sn-12 against an MQTT client on another node; the examples of the guide.
# Takes: 10 s
set -euo pipefail
. "$(dirname "$0")/lib.sh"
gateway_ports emqx_sn
root=$PWD
export PYTHONPATH=$TARGET_DIR/clients/mqtt-sn${PYTHONPATH:+:$PYTHONPATH} PATH=$TARGET_DIR/clients/mqtt-sn/bin:$PATH
cd "$nodes/a"

# The example reads retained messages of the other node, so each subscriber waits until its node has the copy.
retains() { until "../$1/bin/emqx_ctl" retainer topics | grep -qF "$2"; do sleep 0.05; done; }
mosquitto_sub() { retains b meters/1/level && command mosquitto_sub "$@"; }
mqtt_sn_sub() { retains a meters/1/interval && command mqtt_sn_sub "$@"; }
export -f retains mosquitto_sub mqtt_sn_sub

exec {alarms}< <(timeout 180 mosquitto_sub -p "$mqtt" -t meters/alarm -C 1)
routed_to_b meters/alarm
run_pages 7 "$root/docs/guide/mqtt-sn.md"
[[ $(cat <&"$alarms") == leak ]] || die "the message with QoS -1 has not arrived"
timeout 180 python3 "$root/tests/clients/mqtt_sn.py" "$gateway" "$mqtt"
