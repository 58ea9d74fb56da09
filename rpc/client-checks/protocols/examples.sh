#!/usr/bin/env bash
# examples.sh BASE_PORT runs the examples of docs/clients.md against a demo with that base port.
set -euo pipefail
source "$(dirname "${BASH_SOURCE[0]}")/expect.sh"
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."
base=$1
gen=rpc/client-checks/protocols/gen # where Node.js and Go find the libraries
export TENANTRY_TOKEN=any

# example PAGE HEADING prints the first block of code below a heading, with the ports of the demo.
example() {
  awk -v heading="$2" '
    /^#/ && !inside { found = $0 ~ "^#+ " heading "$" }
    found && inside && /^```$/ { exit }
    found && inside
    found && /^```./ { inside = 1 }' "$1" | sed "s/7379/$((base + 309))/; s/7070/$base/"
}

go_example() {
  mkdir -p "$gen/_example" # the underscore hides it from ./...
  cat - <(example docs/clients.md Go) <(echo 'return nil }') >"$gen/_example/main.go" <<'GO'
package main

import ("context"; "fmt"; "log"; "os"; "time"; "github.com/redis/go-redis/v9")

func main() {
	if err := run(context.Background()); err != nil { log.Fatal(err) }
}

func run(ctx context.Context) error {
GO
  go run "./$gen/_example"
}

node_example() {
  example docs/clients.md 'Node\.js' >"$gen/example.js"
  node "$gen/example.js"
}

# check LANGUAGE COMMAND... expects the role and a yes.
check() {
  local output
  output=$("${@:2}" 2>&1) || output="status $?: $output"
  matches "the example for $1" "crm\.leads\.\*.*allowed'?,? ?1|crm\.leads\.\*.*true" "${output//$'\n'/ }"
}

check Go go_example
check Node.js node_example
check Python /usr/bin/python3 <(example docs/clients.md Python)
check Shell bash <(example docs/clients.md Shell)
