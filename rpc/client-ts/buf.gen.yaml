# "make generate" runs this in the root of the repository.
version: v2
clean: true
inputs:
  - directory: proto
    types:
      - tenantry.v1.CacheService.BatchGet
      - tenantry.v1.CacheService.Watch
      - tenantry.v1.ClusterService.GetRing
      - tenantry.v1.DecisionService
      - tenantry.v1.EntitlementService.Authorize
      - tenantry.v1.EntitlementService.CheckCredits
      - tenantry.v1.SessionService
    exclude_types: [buf.validate.field] # nodes check these rules
plugins:
  - local: rpc/client-ts/node_modules/.bin/protoc-gen-es
    out: rpc/client-ts/src/gen
    opt: [target=ts, import_extension=js]
