# For run, which generates into gen: as an application's own, but in this folder.
version: v2
clean: true
plugins:
  - local: rpc/client-checks/protocols/node_modules/.bin/protoc-gen-es
    out: rpc/client-checks/protocols/gen
    opt: [target=js, import_extension=js]
    include_imports: true # the rules of validate, which the messages refer to
