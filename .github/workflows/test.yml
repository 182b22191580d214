# Every change runs .ci/run. The long tests run nightly, or on request.
name: test

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  unprivileged:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: rustup default 1.100
      - run: cargo test --locked

  test:
    name: ${{ matrix.suite }}
    runs-on: ubuntu-24.04
    timeout-minutes: ${{ matrix.suite == 'gate' && 90 || 340 }}
    strategy:
      fail-fast: false
      matrix:
        suite: ${{ fromJSON((github.event_name == 'push' || github.event_name == 'pull_request') && '["gate"]' || '["stages", "topics-0", "topics-1", "topics-2", "robustness", "searches"]') }}
    container:
      # The scripts install Debian packages. The lab needs namespaces and ptrace, and its guests
      # keep their memory in /dev/shm.
      image: rust:1.100-bookworm
      options: --privileged --init --tmpfs /dev/shm:rw,exec,size=8g
    steps:
      - uses: actions/checkout@v4
        with:
          # The upgrade tests build earlier releases.
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-node@v4
        with:
          node-version: 26
      - uses: actions/cache@v4
        with:
          path: |
            ~/.cache/lvs-agent
            /usr/local/cargo/bin/cargo-deny
            target/released/*/lvs-agent
          key: tools-${{ hashFiles('cluster-tests/kernel/*', 'scripts/lib/common.sh', 'scripts/lib/released') }}
      - name: Install the linters and the RustSec database
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          rustup component add clippy rustfmt
          command -v cargo-deny || cargo install --locked cargo-deny@0.19.0
          cargo deny fetch db

      - if: matrix.suite == 'gate'
        run: .ci/run
      # `scripts/test --all` could outlast a job, so it is split. Keep this list of its stages in
      # step with that script. The gate is here for the kernel tests.
      - if: matrix.suite == 'stages'
        name: Run the stages of scripts/test --all
        shell: bash
        env:
          LVS_LAB_PROFILE: lab
        run: |
          status=0
          scripts/test || status=1
          LVS_FULL_TESTS=1 scripts/check --docs || status=1
          bash -c '. scripts/lib/common.sh && fast_tests' || status=1
          scripts/tools/libc-test || status=1
          scripts/fuzz --seconds 2 || status=1
          scripts/robustness --shrink 0 cluster-tests/robustness/plans/*.plan 1 2 3 4 || status=1
          exit $status
      - if: startsWith(matrix.suite, 'topics-')
        name: Run the scenarios of every third topic
        shell: bash
        env:
          LVS_LAB_PROFILE: lab
          SUITE: ${{ matrix.suite }}
        run: |
          topics=$(scripts/test --topics)
          awk -v part="${SUITE#topics-}" 'NR % 3 == part { print $1 }' <<<"$topics" | xargs scripts/test --all
      - if: matrix.suite == 'robustness'
        name: Run new seeds of the robustness test
        run: scripts/robustness --jobs 4 --rounds 2 "${GITHUB_RUN_NUMBER}000-${GITHUB_RUN_NUMBER}199"
      - if: matrix.suite == 'searches'
        name: Run new seeds of the simulations, the property tests and the fuzzer
        run: |
          scripts/sim --first "${GITHUB_RUN_NUMBER}0000" --seeds 10000
          scripts/sim --verdicts --first "${GITHUB_RUN_NUMBER}0000" --seeds 10000
          scripts/tools/properties
          scripts/fuzz --seconds 30 --seed "$GITHUB_RUN_NUMBER"

      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: logs-${{ matrix.suite }}
          path: |
            target/scenarios
            target/robustness
            target/fuzz
