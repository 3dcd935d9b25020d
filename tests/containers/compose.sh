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

# set_variables VARIABLES : gives each node these variables, and admits the clients of this test, which have no login.
set_variables() { { echo services:; printf "  emqx%s: {environment: [EMQX_ALLOW_ANONYMOUS=true, $1]}\n" 1 2 3; } >/run/variables.yaml; }
COMPOSE_FILE+=:/run/variables.yaml

step "as shipped: down and up"
set_variables ""
up
begin_traffic "$addresses"
docker-compose down
up
end_traffic
docker-compose down --volumes

step "with sessions in memory: new containers, one by one"
set_variables EMQX_MQTT__SESSION_DURABILITY=memory
up
begin_traffic "$addresses"
for n in 1 2 3; do docker-compose up --detach --wait --force-recreate emqx$n; done
end_traffic
expect_no_wills
