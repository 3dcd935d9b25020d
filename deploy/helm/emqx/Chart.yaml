apiVersion: v2
name: emqx
description: FlockMQ, an MQTT broker that runs as a cluster. Takes the values of the chart of EMQ X 4.4.
type: application
version: 0.7.0
appVersion: 0.7.0
kubeVersion: ">=1.21.0-0"
