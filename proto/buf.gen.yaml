# "make generate" runs this. tools.mod has the versions of the plugins.
version: v2
clean: true
inputs:
  - directory: .
    exclude_paths: [buf] # another Go module has the generated code
plugins:
  - local: [go, run, -modfile=tools.mod, google.golang.org/protobuf/cmd/protoc-gen-go]
    out: gen
    opt: [paths=source_relative]
  - local: [go, run, -modfile=tools.mod, connectrpc.com/connect/cmd/protoc-gen-connect-go]
    out: gen
    opt: [paths=source_relative, simple=true]
  # Faster encoding and decoding for the messages of reads. rpc/internal/codec uses it.
  - local: [go, run, -modfile=tools.mod, github.com/planetscale/vtprotobuf/cmd/protoc-gen-go-vtproto]
    out: gen
    opt: [paths=source_relative, features=marshal+unmarshal+size]
    types:
      - tenantry.v1.GetRequest
      - tenantry.v1.GetResponse
      - tenantry.v1.BatchGetRequest
      - tenantry.v1.BatchGetResponse
      - tenantry.v1.PeerServiceGetRequest
      - tenantry.v1.PeerServiceGetResponse
      - tenantry.v1.SessionRequest
      - tenantry.v1.SessionResponse
