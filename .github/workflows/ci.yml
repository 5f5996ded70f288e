# This workflow has never run. It has only been checked with actionlint.
name: CI

on:
  push:
    branches: [main]
    tags: ["v*"]
  pull_request:

permissions:
  contents: read

jobs:
  # What a contributor runs in a fresh clone.
  test:
    runs-on: ubuntu-latest
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - run: npm test

  gate:
    runs-on: ubuntu-latest
    timeout-minutes: 120
    # .ci/run installs packages of Debian 12 as root. The tests of faults mount file systems and change the firewall.
    container:
      image: node:26-bookworm
      options: --init --privileged
    steps:
      - uses: actions/checkout@v5
        with:
          # The upgrade tests build the earlier releases from the history.
          fetch-depth: 0
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - name: Prepare the container
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          apt-get update -qq
      - if: github.ref_type != 'tag'
        run: .ci/run
      - if: github.ref_type == 'tag'
        run: .ci/run --all

  # An open failure blocks a release, and no other commit.
  release:
    if: github.ref_type == 'tag'
    runs-on: ubuntu-latest
    timeout-minutes: 5
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: node .ci/open-failures.mjs
