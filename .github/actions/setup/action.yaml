name: Set up
description: Installs what make test and make ci need.

inputs:
  python:
    description: The version of Python.
    default: "3.11"
  node:
    description: The version of Node.js.
    default: "20"

runs:
  using: composite
  steps:
    - uses: actions/setup-go@v6
      with:
        go-version-file: tools/go.mod
        cache-dependency-path: "**/go.sum"
    - uses: actions/setup-python@v6
      with:
        python-version: ${{ inputs.python }}
    - uses: actions/setup-node@v5
      with:
        node-version: ${{ inputs.node }}
    - run: sudo env "PATH=$PATH" .ci/install
      shell: bash
