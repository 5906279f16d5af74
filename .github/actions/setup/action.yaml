name: Set up
description: Installs what make test and make ci need.

runs:
  using: composite
  steps:
    - uses: actions/setup-go@v6
      with:
        go-version-file: tools/release/go.mod
        cache-dependency-path: "**/go.sum"
    - uses: actions/setup-python@v6
      with:
        python-version: "3.15"
    - uses: actions/setup-node@v5
      with:
        node-version: "26"
    - run: sudo env "PATH=$PATH" .ci/install
      shell: bash
