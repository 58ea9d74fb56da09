# Run in this folder:
#   bash ../.ci/buf lint
#   bash ../.ci/buf breaking --against '../.git#branch=main,subdir=proto'
version: v2
modules:
  - path: .
lint:
  use: [STANDARD]
  ignore:
    - buf # an unchanged copy of protovalidate's rules
  ignore_only:
    # The published names, such as FRESH and MEMORY, have no prefix. They cannot clash,
    # because their enums are nested in Freshness.
    ENUM_VALUE_PREFIX: [tenantry/v1/freshness.proto]
breaking:
  use: [FILE] # the strictest rules: generated code stays compatible in every language
  ignore: # only nodes call these, and "make upgrade" runs them beside the last release
    - tenantry/v1/feed.proto
    - tenantry/v1/lists.proto
    - tenantry/v1/peer.proto
    - grpc # 0.8.0 has a copy of the health protocol, which nodes take from grpc-go
