#!/usr/bin/env bash
# Test: deploy/compose.yaml under Docker: new containers lose nothing, one by one with `memory` and all at once as shipped.
# Takes: 300 s
set -euo pipefail
. "$(dirname "$0")/lib.sh"
. tests/containers/engines.sh
sandbox
start_docker
load_image docker
export EMQX_NODE_COOKIE=a-secret COMPOSE_FILE=deploy/compose.yaml COMPOSE_PROGRESS=quiet
trap 'docker-compose logs >"$DIR/logs/nodes.log"' EXIT
addresses=$SANDBOX_ADDRESS:1883,$SANDBOX_ADDRESS:2883,$SANDBOX_ADDRESS:3883

up() {
	local n
	docker-compose up --detach --wait "$@"
	for n in 1 2 3; do patiently counts_running 3 docker-compose exec -T emqx$n; done
}

step "as shipped: down and up"
up
begin_traffic "$addresses"
docker-compose down
up
end_traffic
docker-compose down --volumes

step "with sessions in memory: new containers, one by one"
{ echo services:; printf '  emqx%s: {environment: [EMQX_MQTT__SESSION_DURABILITY=memory]}\n' 1 2 3; } >/run/memory.yaml
COMPOSE_FILE+=:/run/memory.yaml
up
begin_traffic "$addresses"
for n in 1 2 3; do docker-compose up --detach --wait --force-recreate emqx$n; done
end_traffic
expect_no_wills
