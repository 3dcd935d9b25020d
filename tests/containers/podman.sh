#!/usr/bin/env bash
# Test: the image under Podman: health check, volumes, users, signals and exit status.
# Takes: 300 s
set -euo pipefail
. "$(dirname "$0")/lib.sh"
. tests/containers/engines.sh
sandbox
# The sandbox has no systemd, and root may lack the right to raise its limits.
export DISABLE_HC_SYSTEMD=true
cat >/etc/containers/containers.conf <<T
[containers]
default_ulimits = ["nofile=1024:$(ulimit -Hn)", "nproc=4096:4096"]
log_driver = "k8s-file"
[engine]
cgroup_manager = "cgroupfs"
events_logger = "file"
runtime = "runc"
T
podman --version
try_image podman
