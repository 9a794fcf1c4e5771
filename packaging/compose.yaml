# Three nodes on one machine.
#   (umask 077; echo "CORACLE_SECRET=$(openssl rand -hex 32)" > .env)
#   docker compose up --wait
name: coracle

x-environment: &environment
  CORACLE_PEERS: db1,db2,db3
  CORACLE_SECRET: ${CORACLE_SECRET:?set it in .env to the output of openssl rand -hex 32}

x-node: &node
  image: localhost/coracle:0.5.0
  pull_policy: never
  restart: unless-stopped
  stop_grace_period: 60s
  mem_limit: 2g
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  healthcheck:
    test: [CMD, coracle, node, ready]
    interval: 5s
    start_period: 5m

services:
  db1:
    <<: *node
    environment:
      <<: *environment
      CORACLE_ANNOUNCE: db1
    ports: ["127.0.0.1:7401:7401"]
    volumes: ["db1:/var/lib/coracle"]
  db2:
    <<: *node
    environment:
      <<: *environment
      CORACLE_ANNOUNCE: db2
    ports: ["127.0.0.1:7403:7401"]
    volumes: ["db2:/var/lib/coracle"]
  db3:
    <<: *node
    environment:
      <<: *environment
      CORACLE_ANNOUNCE: db3
    ports: ["127.0.0.1:7405:7401"]
    volumes: ["db3:/var/lib/coracle"]

volumes:
  db1:
  db2:
  db3:
