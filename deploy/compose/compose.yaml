# Three servers on ports 2181 to 2183. `docker compose up --detach --wait` returns when they are ready.
# docs/reference/containers.md lists the variables.
name: zooid

x-member: &member
  image: zooid:${ZOOID_VERSION:-0.2.0}
  read_only: true
  restart: unless-stopped
  # Gives a leader time to hand over before it exits.
  stop_grace_period: 30s
  healthcheck:
    test: [CMD, zooid, ready]
    interval: 2s
    timeout: 5s
    retries: 30

x-settings: &settings
  ZOO_SERVERS: server.1=zk1:2888:3888;2181 server.2=zk2:2888:3888;2181 server.3=zk3:2888:3888;2181
  # Stored with the snapshots, so that each member needs only one volume.
  ZOO_DATA_LOG_DIR: /data
  # The four-letter words that `zooid status` uses.
  ZOO_4LW_COMMANDS_WHITELIST: ruok,srvr,mntr,conf,cons,hash

services:
  zk1:
    <<: *member
    environment: {<<: *settings, ZOO_MY_ID: 1}
    ports: ["2181:2181"]
    volumes: ["zk1:/data"]
  zk2:
    <<: *member
    environment: {<<: *settings, ZOO_MY_ID: 2}
    ports: ["2182:2181"]
    volumes: ["zk2:/data"]
  zk3:
    <<: *member
    environment: {<<: *settings, ZOO_MY_ID: 3}
    ports: ["2183:2181"]
    volumes: ["zk3:/data"]

volumes:
  zk1:
  zk2:
  zk3:
