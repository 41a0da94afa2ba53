# Three controllers, a broker for clients on localhost:9092, and an observer with its page on
# http://localhost:9404. See docs/guide/containers.md.
x-cluster: &cluster
  KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_CONTROLLER_QUORUM_VOTERS: 1@kraftd-1:9093,2@kraftd-2:9093,3@kraftd-3:9093
  KAFKA_LOG_DIRS: /var/lib/kafka/data

x-controller: &controller
  <<: *cluster
  KAFKA_PROCESS_ROLES: controller
  KAFKA_LISTENERS: CONTROLLER://:9093

# Docker kills after 10 s or less, but a clean stop can take 30 s on a slow disk.
x-service: &service
  stop_grace_period: 45s

services:
  kraftd-1:
    <<: *service
    image: kraftd:0.9.0
    hostname: kraftd-1
    environment: {<<: *controller, KAFKA_NODE_ID: 1}
    volumes: ["kraftd-1:/var/lib/kafka/data"]
  kraftd-2:
    <<: *service
    image: kraftd:0.9.0
    hostname: kraftd-2
    environment: {<<: *controller, KAFKA_NODE_ID: 2}
    volumes: ["kraftd-2:/var/lib/kafka/data"]
  kraftd-3:
    <<: *service
    image: kraftd:0.9.0
    hostname: kraftd-3
    environment: {<<: *controller, KAFKA_NODE_ID: 3}
    volumes: ["kraftd-3:/var/lib/kafka/data"]
  broker:
    <<: *service
    image: apache/kafka:4.4.0
    environment:
      <<: *cluster
      KAFKA_NODE_ID: 4
      KAFKA_PROCESS_ROLES: broker
      KAFKA_LISTENERS: PLAINTEXT://:9094,HOST://:9092
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://broker:9094,HOST://localhost:9092
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,HOST:PLAINTEXT
      KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 1
    ports: ["127.0.0.1:9092:9092"]
    volumes: ["broker:/var/lib/kafka/data"]
  observer:
    <<: *service
    image: kraftd:0.9.0
    command:
      - observe
      - --bootstrap-controller=kraftd-1:9093,kraftd-2:9093,kraftd-3:9093
      - --dir=/var/lib/kafka/data/observer
      - --http=http://:9404
      # The page shows all metadata without authentication. Keep 127.0.0.1 in `ports`, so that
      # only this machine and these services reach it.
      - --override=kraftd.http.anonymous=all
    ports: ["127.0.0.1:9404:9404"]
    volumes: ["observer:/var/lib/kafka/data"]

volumes: {kraftd-1: {}, kraftd-2: {}, kraftd-3: {}, broker: {}, observer: {}}
