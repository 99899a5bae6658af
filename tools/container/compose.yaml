# Three nodes with keys on this machine. In this directory (docs/operate/containers.md has more):
#   ./build
#   docker compose run --rm helio keys init --nodes 3 --hosts localhost,127.0.0.1,n1,n2,n3
#   docker compose up --wait
#   docker compose run --rm helio status
#
# These nodes fail together with their machine. For real use, run one node on each machine.
name: heliograph

x-client: &client
  image: heliograph
  pull_policy: never
  environment:
    HELIO_NODES: n1:7400,n2:7400,n3:7400
    HELIO_KEY: /keys/heliograph-keys/admin.pem
  # Docker forbids io_uring. This profile allows it, and what ordinary programs such as shells and Python need.
  # Podman 4 cannot take it from Compose, and fails at `opening seccomp profile`: remove it here, and set `seccomp_profile` in
  # containers.conf.
  security_opt: ["seccomp=seccomp.json", "no-new-privileges"]
  # Some hosts give containers only 64 KiB. The nodes share this, and need 256 KiB for each of their cores.
  # If a node warns about open files, add `nofile: 524288`.
  ulimits:
    memlock: 8388608
  cap_drop: [ALL]
  read_only: true
  tmpfs: ["/tmp:mode=1777"]

x-node: &node
  <<: *client
  restart: unless-stopped
  entrypoint:
    - helio
    - node
    - --auto-join
    - --data=/var/lib/heliograph/node
    - --member=1=n1:7400,n1:7500
    - --member=2=n2:7400,n2:7500
    - --member=3=n3:7400,n3:7500
    - --client=0.0.0.0:7400
    - --peer=0.0.0.0:7500
    - --http=0.0.0.0:7480
  # It passes once this node answers and a majority runs.
  healthcheck:
    test: [CMD, helio, status, --nodes=127.0.0.1:7400, --timeout=3]
    interval: 5s
    timeout: 10s
    start_period: 60s
  stop_grace_period: 30s

services:
  n1:
    <<: *node
    command: [--id=1, --key=/keys/heliograph-keys/node-1.pem]
    ports: ["127.0.0.1:7401:7400", "127.0.0.1:7481:7480"]
    volumes: ["n1:/var/lib/heliograph", "keys:/keys:ro"]
  n2:
    <<: *node
    command: [--id=2, --key=/keys/heliograph-keys/node-2.pem]
    ports: ["127.0.0.1:7402:7400", "127.0.0.1:7482:7480"]
    volumes: ["n2:/var/lib/heliograph", "keys:/keys:ro"]
  n3:
    <<: *node
    command: [--id=3, --key=/keys/heliograph-keys/node-3.pem]
    ports: ["127.0.0.1:7403:7400", "127.0.0.1:7483:7480"]
    volumes: ["n3:/var/lib/heliograph", "keys:/keys:ro"]
  # Runs one command as the administrator, in the volume with the keys. `up` does not start it.
  helio:
    <<: *client
    profiles: [commands]
    environment:
      HELIO_NODES: n1:7400,n2:7400,n3:7400
      HELIO_KEY: heliograph-keys/admin.pem
    volumes: ["keys:/var/lib/heliograph"]

volumes:
  keys:
  n1:
  n2:
  n3:
