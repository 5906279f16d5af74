version: v2
plugins:
  - local: [go, tool, -modfile=tools/go.mod, protoc-gen-go]
    out: api
    opt: paths=source_relative
  - local: [go, tool, -modfile=tools/go.mod, protoc-gen-go-grpc]
    out: api
    opt: paths=source_relative
  - local: [go, tool, -modfile=tools/go.mod, protoc-gen-grpc-gateway]
    strategy: all
    exclude_types: [externalscaler]
    out: api
    opt:
      - paths=source_relative
      - grpc_api_configuration=proto/gateway.yaml
  - local: [go, tool, -modfile=tools/go.mod, protoc-gen-openapiv2]
    strategy: all
    exclude_types: [externalscaler]
    out: api
    opt:
      - grpc_api_configuration=proto/gateway.yaml
      - allow_merge=true
      - merge_file_name=switchyard
