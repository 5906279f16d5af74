# The long runs, each stage in a job that can be repeated by itself.
name: Verify

on:
  schedule:
    - cron: "17 2 * * 6"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  list:
    runs-on: ubuntu-latest
    timeout-minutes: 5
    outputs:
      stages: ${{ steps.list.outputs.stages }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - id: list
        run: echo "stages=$(make -s verify-stages | jq -Rc 'split(" ")')" >>"$GITHUB_OUTPUT"

  verify:
    needs: list
    strategy:
      fail-fast: false
      matrix:
        stage: ${{ fromJSON(needs.list.outputs.stages) }}
        include:
          - { stage: runtimes, conda: bun deno }
          - { stage: backups, conda: seaweedfs }
          - { stage: offloading, conda: seaweedfs }
          - { stage: proxies, apt: nginx haproxy caddy }
          - { stage: recipes, apt: ruby-railties ruby-activerecord ruby-pg puma php-laravel-framework }
          - { stage: packages, apt: systemd-container rpm skopeo umoci iproute2, conda: docker-compose actionlint kubernetes-helm }
          - { stage: kubernetes, apt: iproute2, conda: kubernetes-helm kubernetes-client kubernetes-server etcd }
          - { stage: deployment, apt: debootstrap debian-archive-keyring systemd-container iproute2 }
    runs-on: ubuntu-latest
    timeout-minutes: 360
    defaults:
      run:
        shell: bash -el {0} # A login shell has micromamba's programs on its path.
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # The releases are built from history.
          persist-credentials: false
      - uses: ./.github/actions/setup
      - if: matrix.apt
        run: sudo apt-get update -qq && sudo apt-get install -y -qq --no-install-recommends ${{ matrix.apt }}
      - if: matrix.conda
        uses: mamba-org/setup-micromamba@v2
        with:
          environment-name: verify
          create-args: -c conda-forge ${{ matrix.conda }}
      # As root, because some stages make namespaces and mounts.
      - run: sudo env "PATH=$PATH" "GOCACHE=$(go env GOCACHE)" "GOMODCACHE=$(go env GOMODCACHE)" make verify STAGES=${{ matrix.stage }} DELIVER=60s
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.stage }}
          path: bin/logs
