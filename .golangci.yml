# All linters are on, except those below, each with its reason. "make lint" runs them, and "make
# fmt" applies the formatters.
version: "2"

run:
  timeout: 10m # the first run on a machine analyzes all dependencies

issues:
  # Show all findings at once.
  max-issues-per-linter: 0
  max-same-issues: 0

linters:
  default: all
  disable:
    - contextcheck     # a call that several callers share has its own context and timeout
    - cyclop           # covered by gocyclo
    - dupl             # similar code can have different meanings; reviews find real duplicates
    - embeddedstructfieldcheck # a mutex stands above the fields that it guards
    - err113           # an error needs a sentinel only if callers compare it
    - errchkjson       # errcheck covers it
    - exhaustive       # many switches handle only some values
    - exhaustruct      # deprecated, replaced by exhaustruct_v5
    - exhaustruct_v5   # zero values are useful
    - funcorder        # callers stand above the functions that they call
    - gocognit         # covered by gocyclo, nestif and funlen
    - goconst          # too many false positives
    - gomodguard       # deprecated, replaced by gomodguard_v2
    - goprintffuncname # vet finds printf-like functions
    - inamedparam      # types such as context.Context need no name
    - ireturn          # judged in review
    - maintidx         # covered by gocyclo
    - mnd              # a number that occurs once is clearer in place
    - musttag          # tests check the JSON that leaves the process
    - nilnil           # a documented nil result is fine
    - nlreturn         # blank lines separate steps, not statements
    - noinlineerr      # inline is fine
    - nonamedreturns   # named results document a function; nakedret forbids bare returns
    - paralleltest     # packages already run in parallel
    - prealloc         # only where a benchmark shows a gain
    - protogetter      # too many false positives
    - tagliatelle      # the published formats fix the names
    - tagalign         # the order of tags helps readers
    - testpackage      # tests inside the package are fine
    - thelper          # mistakes the function of a synctest bubble for a helper
    - tparallel        # subtests often share the node of their test
    - varnamelen       # short scopes have short names
    - wrapcheck        # errors are wrapped once per boundary
    - wsl              # like nlreturn
    - wsl_v5           # like nlreturn

  settings:
    depguard:
      # Imports point down: cmd -> rpc -> shard -> {cluster, subscriber, cache}. The last three do
      # not import each other. The rules hold for tests, too.
      rules:
        everywhere:
          files: [$all]
          deny:
            - {pkg: github.com/stretchr/testify, desc: "testing and go-cmp are enough"}
            - {pkg: github.com/golang/mock, desc: "write a small fake by hand"}
            - {pkg: go.uber.org/mock, desc: "write a small fake by hand"}
            - {pkg: github.com/golang/protobuf, desc: "use google.golang.org/protobuf"}
            - {pkg: github.com/pkg/errors, desc: "use fmt.Errorf with %w"}
            - {pkg: math/rand$, desc: "use math/rand/v2"}
            - {pkg: io/ioutil, desc: "use io and os"}
            - {pkg: gopkg.in/yaml, desc: "use go.yaml.in/yaml/v3"}
        product:
          files: ["!$test"] # a test may silence a net/http server
          deny:
            - {pkg: log$, desc: "use the *slog.Logger of the constructor"}
        cache:
          files: ["${base-path}/cache/**"]
          deny:
            - &no-cmd {pkg: github.com/tenantry/tenantry/cmd, desc: "nothing imports the binary"}
            - &no-rpc {pkg: github.com/tenantry/tenantry/rpc, desc: "dependencies point down: cmd -> rpc -> shard"}
            - &no-shard {pkg: github.com/tenantry/tenantry/shard, desc: "dependencies point down: shard -> cluster, subscriber, cache"}
            - &no-proto {pkg: github.com/tenantry/tenantry/proto, desc: "only rpc and cmd know the protocol"}
            - &no-connect {pkg: connectrpc.com, desc: "only rpc and cmd know the protocol"}
            - &no-grpc {pkg: google.golang.org/grpc, desc: "only rpc and cmd know the protocol"}
            - &no-protobuf {pkg: google.golang.org/protobuf, desc: "only rpc and cmd know the protocol"}
            - &no-subscriber {pkg: github.com/tenantry/tenantry/subscriber, desc: "cluster, subscriber, and cache do not import each other"}
            - &no-cluster {pkg: github.com/tenantry/tenantry/cluster, desc: "cluster, subscriber, and cache do not import each other"}
            - &no-redis {pkg: github.com/redis/go-redis, desc: "only subscriber knows the bus"}
            - &no-ring {pkg: github.com/buraksezer/consistent, desc: "only shard knows the ring"}
            - &no-memberlist {pkg: github.com/hashicorp/memberlist, desc: "only cluster knows memberlist"}
            - &no-otel {pkg: go.opentelemetry.io, desc: "contexts carry spans; only rpc and cmd record them"}
        # Below cache, the compiler rules out cycles. The rule and the queue also know no entries.
        cache-pure:
          files: ["${base-path}/cache/internal/late/*.go", "${base-path}/cache/internal/due/*.go"]
          deny:
            - {pkg: github.com/tenantry/tenantry/cache/internal/table, desc: "dependencies point down: see cache/doc.go"}
            - {pkg: github.com/tenantry/tenantry/cache/internal/lists, desc: "dependencies point down: see cache/doc.go"}
        subscriber:
          files: ["${base-path}/subscriber/**"]
          list-mode: lax
          allow: # these import nothing of the product
            - github.com/tenantry/tenantry/cache/dns
            - github.com/tenantry/tenantry/cache/realtime
            - github.com/tenantry/tenantry/cache/usertext
            - github.com/tenantry/tenantry/cache/wakeup
          deny:
            - *no-cmd
            - *no-rpc
            - *no-shard
            - *no-proto
            - *no-connect
            - *no-grpc
            - *no-protobuf
            - &no-cache {pkg: github.com/tenantry/tenantry/cache, desc: "cluster, subscriber, and cache do not import each other"}
            - *no-cluster
            - *no-ring
            - *no-memberlist
            - *no-otel
        cluster:
          files: ["${base-path}/cluster/**"]
          list-mode: lax
          allow: # it imports nothing of the product
            - github.com/tenantry/tenantry/cache/wakeup
          deny:
            - *no-cmd
            - *no-rpc
            - *no-shard
            - *no-proto
            - *no-connect
            - *no-grpc
            - *no-protobuf
            - *no-cache
            - *no-subscriber
            - *no-redis
            - *no-ring
            - *no-otel
        shard:
          files: ["${base-path}/shard/**"]
          deny:
            - *no-cmd
            - *no-rpc
            - *no-proto
            - *no-connect
            - *no-grpc
            - *no-protobuf
            - *no-redis
            - *no-memberlist
            - *no-otel
        rpc:
          files: ["${base-path}/rpc/**"]
          deny:
            - *no-cmd
            - *no-redis
            - *no-ring
            - *no-memberlist
            - {pkg: go.opentelemetry.io/otel/sdk, desc: "only cmd and applications choose where spans go"}
            - {pkg: go.opentelemetry.io/otel/exporters, desc: "only cmd and applications choose where spans go"}
        # Inside of rpc, too: rpc -> rest, resp, clusterservice -> entitlement -> dispatch -> request
        # -> auth, peers -> server, codec.
        rpc-resp:
          files: ["${base-path}/rpc/resp/*.go", "!$test"]
          deny:
            - {pkg: github.com/tenantry/tenantry/rpc$, desc: "dependencies point down: see rpc/doc.go"}
            - {pkg: github.com/tenantry/tenantry/rpc/internal/clusterservice, desc: "dependencies point down: see rpc/doc.go"}
            - {pkg: github.com/tenantry/tenantry/rpc/internal/rest, desc: "dependencies point down: see rpc/doc.go"}
        rpc-rest:
          files: ["${base-path}/rpc/internal/rest/*.go"]
          deny:
            - &no-rpc-root {pkg: github.com/tenantry/tenantry/rpc$, desc: "dependencies point down: see rpc/doc.go"}
            - &no-clusterservice {pkg: github.com/tenantry/tenantry/rpc/internal/clusterservice, desc: "dependencies point down: see rpc/doc.go"}
        rpc-clusterservice:
          files: ["${base-path}/rpc/internal/clusterservice/*.go"]
          deny:
            - *no-rpc-root
            - &no-rest {pkg: github.com/tenantry/tenantry/rpc/internal/rest, desc: "dependencies point down: see rpc/doc.go"}
            - &no-entitlement {pkg: github.com/tenantry/tenantry/rpc/internal/entitlement, desc: "dependencies point down: see rpc/doc.go"}
            - &no-dispatch {pkg: github.com/tenantry/tenantry/rpc/internal/dispatch, desc: "dependencies point down: see rpc/doc.go"}
        rpc-entitlement:
          files: ["${base-path}/rpc/internal/entitlement/*.go"]
          deny:
            - *no-rpc-root
            - *no-rest
            - *no-clusterservice
        rpc-decision: # clients import it
          files: ["${base-path}/rpc/internal/decision/*.go", "!$test"]
          list-mode: strict
          allow: [$gostd, github.com/tenantry/tenantry/rpc/internal/packed]
        rpc-client: # applications import it, so it links no code of the server
          files: ["${base-path}/rpc/client/**", "!$test"]
          list-mode: strict
          allow:
            - $gostd
            - connectrpc.com/connect
            - github.com/cespare/xxhash/v2
            - github.com/tenantry/tenantry/cache/realtime
            - github.com/tenantry/tenantry/cache/usertext
            - github.com/tenantry/tenantry/cache/wakeup
            - github.com/tenantry/tenantry/proto/gen/tenantry
            - github.com/tenantry/tenantry/rpc/client
            - github.com/tenantry/tenantry/rpc/internal/decision
            - github.com/tenantry/tenantry/rpc/internal/packed
            - github.com/tenantry/tenantry/rpc/internal/retry
            - go.opentelemetry.io/otel
            - golang.org/x/time/rate
            - google.golang.org/genproto/googleapis/rpc/errdetails
            - google.golang.org/protobuf
        rpc-dispatch:
          files: ["${base-path}/rpc/internal/dispatch/*.go"]
          deny:
            - *no-rpc-root
            - *no-rest
            - *no-clusterservice
            - *no-entitlement
        rpc-request:
          files: ["${base-path}/rpc/internal/request/*.go"]
          deny:
            - *no-rpc-root
            - *no-rest
            - *no-clusterservice
            - *no-entitlement
            - *no-dispatch
        rpc-peers:
          files: ["${base-path}/rpc/peers/*.go", "${base-path}/rpc/internal/codec/*.go"]
          deny:
            - *no-rpc-root
            - *no-rest
            - *no-clusterservice
            - *no-entitlement
            - *no-dispatch
            - {pkg: github.com/tenantry/tenantry/rpc/internal/request, desc: "dependencies point down: see rpc/doc.go"}
        rpc-auth:
          files: ["${base-path}/rpc/auth/*.go"]
          deny:
            - *no-rpc-root
            - {pkg: github.com/tenantry/tenantry/rpc/internal, desc: "dependencies point down: see rpc/doc.go"}
        rpc-server:
          files: ["${base-path}/rpc/server/*.go", "${base-path}/rpc/server/internal/**", "!$test"]
          list-mode: lax
          allow: [github.com/tenantry/tenantry/rpc/server/internal]
          deny:
            - {pkg: github.com/tenantry/tenantry, desc: "this package does not know Tenantry"}
        # PostgreSQL: check, outbox -> depend -> postgres. Tests may compare one with another.
        postgres-reads:
          files: ["${base-path}/cmd/tenantry/internal/postgres/*.go", "!$test"]
          deny:
            - &no-check {pkg: github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/check, desc: "dependencies point down: see postgres/doc.go"}
            - &no-outbox {pkg: github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/outbox, desc: "dependencies point down: see postgres/doc.go"}
            - {pkg: github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/depend, desc: "dependencies point down: see postgres/doc.go"}
            - {pkg: github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/derive, desc: "dependencies point down: see postgres/doc.go"}
        postgres-depend:
          files: ["${base-path}/cmd/tenantry/internal/postgres/depend/*.go", "!$test"]
          deny: [*no-check, *no-outbox]
        postgres-check:
          files: ["${base-path}/cmd/tenantry/internal/postgres/check/*.go", "!$test"]
          deny: [*no-outbox]
        postgres-outbox:
          files: ["${base-path}/cmd/tenantry/internal/postgres/outbox/*.go", "!$test"]
          deny: [*no-check]
        postgres-parsers: # they ask no database
          files: ["${base-path}/cmd/tenantry/internal/postgres/{derive,queryplan,sqltext}/*.go", "!$test"]
          list-mode: strict
          allow: [$gostd, github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/sqltext]
    # errcheck leaves type assertions to forcetypeassert.
    forbidigo:
      forbid:
        - {pattern: '^fmt\.Print', msg: "packages log to their *slog.Logger; commands write to cobra's writers"}
        - {pattern: '^os\.Exit$', msg: "return an error; only main exits"}
        - {pattern: '^print(ln)?$'}
        - {pattern: '^time\.Sleep$', msg: "wait in a select that also ends with the context"}
        - {pattern: '^(t|b|f|tb)\.Skip(f|Now)?$', msg: "a test that needs something installs it or fails"}
        - {pattern: '^prometheus\.(DefaultRegisterer|DefaultGatherer|MustRegister|Register)$', msg: "take a prometheus.Registerer"}
        - {pattern: '^promauto\.New(Counter|Gauge|Histogram|Summary|Untyped)', msg: "take a prometheus.Registerer"}
        - {pattern: '^http\.(DefaultClient|DefaultTransport|DefaultServeMux|Get|Post|Head|Handle|HandleFunc)$', msg: "give every client and mux its own settings"}
    funlen:
      lines: 100
      statements: -1 # one step a line makes more of them
      ignore-comments: true
    gocyclo:
      min-complexity: 25
    godox:
      keywords: [FIXME]
    gosec:
      excludes:
        - G104 # errcheck covers it
        - G115 # sizes and counts have bounds where they enter the process
        - G304 # the operator names the configuration's files
        - G404 # jitter and samples need no secure random numbers
        - G705 # no response is HTML
    interfacebloat:
      max: 6
    lll:
      line-length: 100
      tab-width: 1
    nolintlint:
      require-explanation: true
      require-specific: true
    recvcheck:
      exclusions: ["*.Push", "*.Pop", "*.DecodeNode"] # only these methods change their receiver
    revive:
      enable-default-rules: true
      rules:
        - name: file-length-limit
          arguments: [{max: 600}]
    sloglint:
      no-global: all
      static-msg: true
      key-naming-case: snake
    staticcheck:
      checks:
        - all
        - -QF1001 # De Morgan's form is not always clearer
        - -ST1000 # revive asks for package comments
        - -ST1003 # revive checks names
        - -ST1016 # revive checks receivers' names
        - -ST1020 # revive asks for comments on exported names
        - -ST1021
        - -ST1022

  exclusions:
    generated: lax
    paths:
      - ^proto/gen/ # generated
      # These programs predate the rules.
      - ^cmd/internal/generate/api/
      - ^cmd/internal/lint/prose/
      - ^rpc/client-checks/protocols/redis/
    presets:
      - common-false-positives
      - legacy
      - std-error-handling
    rules:
      # Tests may have long tables, fixed inputs, and unchecked cleanup.
      - path: _test\.go$
        linters: [bodyclose, dupword, errcheck, forcetypeassert, funlen, gochecknoglobals, gocyclo, gosec, nestif, noctx, perfsprint, unparam]
      # Sleeping moves the clock of a bubble. cmd/internal/lint/sleeps finds other sleeps.
      - path: _test\.go$
        linters: [forbidigo]
        text: time\.Sleep
      # One nanosecond is enough to move the clock of a bubble.
      - path: _test\.go$
        linters: [staticcheck]
        text: SA1004
      # The table of states repeats their names.
      - path: ^cache/doc\.go$
        linters: [dupword]
      # Packages such as redistest are test code.
      - path: test/[^/]*\.go$
        linters: [errcheck, forcetypeassert, funlen, gosec, noctx]
      # Commands may print, and main may exit.
      - path: ^cmd/
        linters: [forbidigo]
        text: (fmt\.Print|os\.Exit)
      # An interface can require an unused parameter.
      - linters: [revive]
        text: '^unused-parameter: '
      # Log lines take nothing from a context.
      - linters: [noctx]
        text: 'slog\.'
      # Opening a listener does not block.
      - linters: [noctx]
        text: net\.Listen
      # Each container/list holds one type.
      - path: ^(cache/(changes|faults/faults|origin/internal/guard/(queue|breaker))|rpc/resp/tracker)\.go$
        linters: [forcetypeassert]
      # The receiver of the response closes the body.
      - path: ^cache/origin/(request|passthrough)\.go$
        linters: [bodyclose]
      # The tag of a configuration field documents it, and a tag cannot be wrapped.
      - linters: [lll]
        source: ' `yaml:".* doc:"'
      # Each container/heap holds one type.
      - linters: [forcetypeassert]
        source: heap\.Pop\(|Push\(x any\)

formatters:
  enable:
    - gofmt
    - goimports
  settings:
    goimports:
      local-prefixes: [github.com/tenantry/tenantry]
  exclusions:
    generated: lax
    paths:
      - ^proto/gen/
