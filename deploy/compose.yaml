# Three nodes as one cluster, with MQTT on the ports 1883, 2883 and 3883 of this host. Programs on this host reach the HTTP API on the
# ports 8081 and 18083, after `docker compose exec emqx1 flockmq mgmt insert ID NAME` or `… admins password`.
#
#   export EMQX_NODE_COOKIE=$(openssl rand -hex 16)     # keep it: a node needs the cookie of the others
#   docker compose up --detach --wait
#   docker compose exec emqx1 emqx_ctl cluster status
#   docker compose exec emqx1 flockmq users add NAME --generate     # each client needs a login
x-node: &node
  image: flockmq:0.7.0
  restart: unless-stopped
  # A node hands over its clients and sessions within node.stop_timeout, which is 30 s unless you set it.
  stop_grace_period: 35s
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  healthcheck:
    test: [CMD, emqx_ctl, status]
    interval: 10s
    timeout: 10s
    start_period: 1m
x-settings: &settings
  EMQX_NODE_COOKIE: ${EMQX_NODE_COOKIE:?all nodes need the same secret text}
  EMQX_CLUSTER__DISCOVERY: static
  EMQX_CLUSTER__STATIC__SEEDS: emqx@emqx1,emqx@emqx2,emqx@emqx3

services:
  emqx1:
    <<: *node
    environment: { <<: *settings, EMQX_NODE_NAME: emqx@emqx1 }
    ports: ["1883:1883", "127.0.0.1:8081:8081", "127.0.0.1:18083:18083"]
    volumes: ["data1:/opt/emqx/data", "log1:/opt/emqx/log"]
  emqx2:
    <<: *node
    environment: { <<: *settings, EMQX_NODE_NAME: emqx@emqx2 }
    ports: ["2883:1883"]
    volumes: ["data2:/opt/emqx/data", "log2:/opt/emqx/log"]
  emqx3:
    <<: *node
    environment: { <<: *settings, EMQX_NODE_NAME: emqx@emqx3 }
    ports: ["3883:1883"]
    volumes: ["data3:/opt/emqx/data", "log3:/opt/emqx/log"]

volumes: { data1: , data2: , data3: , log1: , log2: , log3: }
