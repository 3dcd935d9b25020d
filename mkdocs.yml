# The manual as a site: `make site`. Each page for users needs an entry in `nav`; tools/site_hooks.py adds those of docs/dev.
site_name: FlockMQ
use_directory_urls: false
hooks: [tools/site_hooks.py]

theme:
  name: material
  font: false # the theme would load its fonts from another host
  palette:
    - { media: "(prefers-color-scheme: light)", scheme: default, toggle: { icon: material/weather-night, name: Dark } }
    - { media: "(prefers-color-scheme: dark)", scheme: slate, primary: blue, toggle: { icon: material/weather-sunny, name: Light } }

extra_css: [site.css]

extra:
  # Words that readers search for, and that the title of their page or section lacks. They outrank all other hits, so each
  # must be a single word with one meaning. tests/clients/site.js tries the search.
  search_words:
    guarantees.md: [exactly, consistency]
    how-it-works.md#high-availability: [HA, failover]
    limits.md#other-limits: [replay]
    guide/acl.md: [authorization, permissions]
    guide/applications.md: [Python, JavaScript, Java, Paho]
    guide/authentication.md: [auth, credentials]
    guide/bans.md: [blacklist, blocklist]
    guide/cluster-troubleshooting.md#members-and-network-splits: [brain, netsplit]
    guide/install.md: [Docker, Podman]
    guide/kubernetes.md: [k8s, Helm]
    guide/listeners.md#tls: [SSL]
    guide/listeners.md#client-certificates: [mTLS, mutual, X.509]
    guide/monitoring.md: [observability]
    guide/mqtt-features.md#online-status-with-a-retained-will: [wills, LWT, testament] # the search ignores "will" in texts
    guide/payloads.md: [schema, registry, binary]
    guide/sessions.md: [offline, persistence, durable]
    guide/single-sign-on.md: [OAuth, Azure]
    guide/streams.md: [replay, history]
    guide/tenants.md: [tenancy, multitenancy]
    guide/upgrade.md#downgrade: [rollback]

markdown_extensions:
  - pymdownx.superfences
  - pymdownx.tasklist
  - toc: { permalink: true }

nav:
  - Start: index.md
  - How it works: how-it-works.md
  - Tutorial: tutorial.md
  - Install:
      - guide/install.md
      - guide/secure-cluster.md
      - guide/kubernetes.md
      - guide/production.md
      - guide/upgrade.md
      - guide/upgrade-0.6.md
      - guide/upgrade-without-loss.md
  - Migration:
      - guide/migration.md
      - differences.md
      - guide/migration-5.md
      - guide/emqx-operator.md
      - guide/migration-mosquitto.md
  - MQTT:
      - guide/applications.md
      - guide/mqtt-features.md
      - guide/sessions.md
      - guide/streams.md
      - guide/work-queues.md
      - guide/listeners.md
      - guide/topic-rewriting.md
  - Security:
      - guide/security.md
      - guide/authentication.md
      - guide/users.md
      - guide/acl.md
      - guide/single-sign-on.md
      - guide/tenants.md
      - guide/tenant-limits.md
      - guide/back-ends.md
      - guide/bans.md
  - Cluster:
      - guide/cluster.md
      - guide/session-groups.md
      - guide/discovery.md
      - guide/load-balancers.md
      - guide/draining.md
  - Integration:
      - guide/rules.md
      - guide/payloads.md
      - guide/web-hooks.md
      - guide/delivery.md
      - guide/buffers.md
      - guide/replays.md
      - guide/bridges.md
      - guide/sites.md
      - guide/sources.md
      - guide/cluster-links.md
      - guide/hook-servers.md
  - Kafka and databases:
      - guide/sinks.md
      - guide/sinks/kafka.md
      - guide/sinks/postgresql.md
      - guide/sinks/mysql.md
      - guide/sinks/clickhouse.md
      - guide/sinks/sql.md
      - guide/sinks/influxdb.md
      - guide/sinks/redis.md
      - guide/sinks/mongodb.md
      - guide/sinks/rabbitmq.md
      - guide/sinks/s3.md
      - guide/sinks/files.md
  - Other protocols:
      - guide/gateways.md
      - guide/mqtt-sn.md
      - guide/stomp.md
      - guide/coap.md
      - guide/lwm2m.md
      - guide/lwm2m-commands.md
      - guide/dtls.md
  - Operation:
      - guide/flockmq.md
      - guide/apply.md
      - guide/dashboard.md
      - guide/http-api.md
      - guide/requests.md
      - guide/devices.md
      - guide/monitoring.md
      - guide/backup.md
      - guide/settings.md
      - guide/plugins.md
  - Troubleshooting:
      - guide/alarms.md
      - guide/clients.md
      - guide/queues.md
      - guide/topic-tree.md
      - guide/tracing.md
      - guide/cluster-troubleshooting.md
      - guide/session-recovery.md
  - Reference:
      - guarantees.md
      - limits.md
      - performance.md
      - reference/settings.md
      - reference/emqx_ctl.md
      - reference/rest-api.md
      - reference/rule-sql.md
      - reference/rule-actions.md
      - reference/metrics.md
      - reference/alarms.md
      - Details:
          - reference/details/access.md
          - reference/details/back-ends.md
          - reference/details/bridges.md
          - reference/details/buffers.md
          - reference/details/coap.md
          - reference/details/dashboard.md
          - reference/details/differences.md
          - reference/details/dtls.md
          - reference/details/emqx5.md
          - reference/details/failures.md
          - reference/details/gateways.md
          - reference/details/install.md
          - reference/details/limits.md
          - reference/details/lwm2m.md
          - reference/details/mqtt-sn.md
          - reference/details/mqtt.md
          - reference/details/operations.md
          - reference/details/rules.md
          - reference/details/sessions.md
          - reference/details/sinks.md
          - reference/details/stomp.md
          - reference/details/tenants.md
          - reference/details/troubleshooting.md
          - reference/details/units.md
  - 中文:
      - guide/cluster.zh.md
      - guide/discovery.zh.md
      - guide/cluster-troubleshooting.zh.md
