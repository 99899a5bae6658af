# Runs .ci/run, the checks for every change. tests/README.md describes its stages.
#
# This workflow passes actionlint, but it has never run on GitHub Actions. Its first run may need corrections.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_dispatch:

permissions:
  contents: read

# A new push to a pull request cancels the run of the previous one.
concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  checks:
    runs-on: ubuntu-24.04
    # A cold run takes up to 45 minutes on two cores.
    timeout-minutes: 90
    # As root on Debian, the script installs the packages that it needs, and a skipped check fails its stage.
    container:
      image: rust:1.95
      # Nodes need io_uring and locked memory, and some tests need mounts and namespaces. The init process reaps killed nodes.
      options: --privileged --init --ulimit memlock=8388608
      # The tests' data directories then lie on the runner's disk, not on overlayfs.
      volumes:
        - /tmp
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: 22
      - name: Let root use the runner's checkout
        run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: .ci/run
