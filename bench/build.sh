#!/usr/bin/env bash
# Builds the benchmark, the floor and the Switchyard of this tree into bin/, with the settings of tools/release/compile.go.
set -euo pipefail
cd "$(dirname "$0")"
mkdir -p bin
export CGO_ENABLED=0 GOAMD64=v1 GOARM64=v8.0 GOWORK=off GOFLAGS=-mod=readonly
go build -trimpath -buildvcs=false -ldflags '-s -w' -o bin/ . ./floor
cd ..
stamp="github.com/switchyard-dev/switchyard/internal/base/version.stamp=$(git describe --always --abbrev=8 --dirty=+dirty)"
go build -trimpath -buildvcs=false -ldflags "-s -w -X $stamp" -o bench/bin/switchyard ./cmd/switchyard
