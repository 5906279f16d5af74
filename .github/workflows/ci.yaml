name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

jobs:
  # The stages of .ci/run, side by side.
  test:
    strategy:
      fail-fast: false
      matrix:
        include:
          - make: test
          - make: ci STAGES=race
          - make: ci STAGES=no-race
          - make: ci WITHOUT="race no-race"
          - make: python-tests python-long typescript-tests typescript-long conformance
            python: 3.x
            node: latest
    runs-on: ubuntu-latest
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: ./.github/actions/setup
        with:
          python: ${{ matrix.python || '3.11' }}
          node: ${{ matrix.node || '20' }}
      - run: make ${{ matrix.make }}

  # Keeps every platform compiling.
  build:
    runs-on: ubuntu-latest
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version-file: tools/go.mod
          cache: false
      - uses: actions/setup-python@v6
        with:
          python-version: "3.11"
      - uses: actions/setup-node@v5
        with:
          node-version: "20"
      - run: make release-all
