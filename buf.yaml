version: v2
modules:
  - path: proto
lint:
  use:
    - STANDARD
  # Its names are KEDA's.
  ignore:
    - proto/externalscaler
breaking:
  use:
    - FILE
