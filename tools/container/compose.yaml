# Three nodes on this machine, to try a cluster in containers:
#   docker compose --file tools/container/compose.yaml up --build
# Then open http://127.0.0.1:7481, or run commands in a node:
#   docker compose --file tools/container/compose.yaml exec n1 helio status
#
# The nodes have no keys: whoever reaches their network can read and delete every image. For real use, run one node on each machine, with
# keys (docs/keys.md).
name: heliograph

x-node: &node
  image: heliograph
  # n1 builds the image for all three.
  pull_policy: never
  restart: on-failure
  environment:
    HELIO_NODES: n1:7400,n2:7400,n3:7400
  # Docker forbids io_uring. This profile allows it, and little else.
  security_opt: ["seccomp=seccomp.json", "no-new-privileges"]
  cap_drop: [ALL]
  read_only: true
  tmpfs: [/tmp]
  ulimits:
    memlock: 67108864
    nofile: 524288

services:
  n1:
    <<: *node
    build:
      context: ../..
      dockerfile: tools/container/Containerfile
    command:
      - node
      - --data=/var/lib/heliograph/node
      - --member=1=n1:7400,n1:7500
      - --member=2=n2:7400,n2:7500
      - --member=3=n3:7400,n3:7500
      - --http=0.0.0.0:7480
      - --insecure
      - --id=1
    ports: ["127.0.0.1:7481:7480"]
    volumes: ["n1:/var/lib/heliograph"]
  n2:
    <<: *node
    command:
      - node
      - --data=/var/lib/heliograph/node
      - --member=1=n1:7400,n1:7500
      - --member=2=n2:7400,n2:7500
      - --member=3=n3:7400,n3:7500
      - --http=0.0.0.0:7480
      - --insecure
      - --id=2
    ports: ["127.0.0.1:7482:7480"]
    volumes: ["n2:/var/lib/heliograph"]
  n3:
    <<: *node
    command:
      - node
      - --data=/var/lib/heliograph/node
      - --member=1=n1:7400,n1:7500
      - --member=2=n2:7400,n2:7500
      - --member=3=n3:7400,n3:7500
      - --http=0.0.0.0:7480
      - --insecure
      - --id=3
    ports: ["127.0.0.1:7483:7480"]
    volumes: ["n3:/var/lib/heliograph"]

volumes:
  n1:
  n2:
  n3:
