name: tests

on:
  push:
  pull_request:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

env:
  DO_NOT_TRACK: "1"
  DENO_NO_UPDATE_CHECK: "1"

jobs:
  ci:
    if: github.event_name == 'push' || github.event_name == 'pull_request'
    runs-on: ubuntu-26.04
    timeout-minutes: 45
    # The tests use the servers of Debian 12. They create network namespaces, which needs --privileged, and
    # they wait for killed processes to disappear, which needs --init.
    container:
      image: node:26-bookworm
      options: --privileged --init --shm-size=1g
    steps:
      - uses: actions/checkout@v7
        with:
          # The tests unpack earlier releases from the history.
          fetch-depth: 0
          persist-credentials: false
      - run: git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/setup-go@v7
        with:
          go-version: "1.27"
          check-latest: true
          cache: false
      - run: .ci/run

  systems:
    if: github.event_name == 'push' || github.event_name == 'pull_request'
    strategy:
      fail-fast: false
      matrix:
        system: [windows-2025, macos-26]
    runs-on: ${{ matrix.system }}
    timeout-minutes: 25
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-node@v7
        with:
          node-version: 26
      - run: npx -y deno@2.9.9 task demo
      - run: npx -y deno@2.9.9 task test:long platforms/this_system

  long:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-26.04
    timeout-minutes: 180
    container:
      image: node:26-bookworm
      options: --privileged --init --shm-size=1g
    strategy:
      fail-fast: false
      matrix:
        # The groups of tools/test/groups.ts. A test compares the two lists.
        group:
          - platforms
          - network
          - cassandra
          - cloudflare
          - consul
          - etcd
          - googlepubsub
          - gossip
          - kafka
          - kubernetes
          - mysql
          - nats
          - nsq
          - opensearch
          - postgres
          - rabbitmq
          - redis
          - zookeeper
          - faults
          - interop
          - releases
          - others
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0
          persist-credentials: false
      - run: git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/setup-go@v7
        with:
          go-version: "1.27"
          check-latest: true
          cache: false
      # With Go, Maven and micromamba, the tests install the servers that Debian lacks.
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - run: apt-get update -qq && apt-get install -y -qq --no-install-recommends maven procps python3-venv
      - if: matrix.group == 'platforms'
        run: apt-get install -y -qq --no-install-recommends wine wine64 binutils-mingw-w64-x86-64
      - if: matrix.group == 'others'
        run: apt-get install -y -qq --no-install-recommends prometheus
      - run: .ci/setup
      # Few files at a time, because many of them start a cluster.
      - run: npx -y deno@2.9.9 task test:long --group=${{ matrix.group }} --jobs=2
      # What .ci/run leaves out.
      - if: ${{ !cancelled() && matrix.group == 'others' }}
        run: npx -y deno@2.9.9 task test:all --stage=rest
