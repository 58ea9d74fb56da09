# Runs the gate. .ci/checks/gate lists its checks, which install their Debian packages.
name: CI

on:
  pull_request:
  push:
    branches: [main]

permissions:
  contents: read

# A new commit ends the run of its pull request. Each push to main gets its own result.
concurrency:
  group: ci-${{ github.event.pull_request.number || github.sha }}
  cancel-in-progress: true

jobs:
  gate:
    runs-on: ubuntu-24.04
    timeout-minutes: 100
    container:
      # Debian 12, with the oldest Node.js that the library supports.
      image: node:20-bookworm
      # Killed servers leave orphans, each guide makes its own network, and several PostgreSQL
      # servers need shared memory at once.
      options: --init --cap-add SYS_ADMIN --cap-add NET_ADMIN --shm-size 1g
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0 # the checks build the previous release
          persist-credentials: false
      - name: Trust the checkout, which belongs to the user of the runner
        run: git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
          cache: false # it saves only when a dependency changes
      - uses: actions/cache@v5
        with:
          path: |
            ~/.cache/go-build
            ~/.cache/golangci-lint
            ~/.npm
            ~/go/pkg/mod
          key: gate-${{ github.sha }}
          restore-keys: gate-
      - name: Discard the results of tests, and keep the builds
        run: go clean -testcache
      - run: .ci/run
        timeout-minutes: 90 # leaves time to keep the logs
      - name: Keep the logs
        if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: logs
          path: bin/ci
          retention-days: 14
