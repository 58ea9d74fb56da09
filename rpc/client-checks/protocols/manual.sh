# Extracts the examples of docs/languages.md. The caller is in the root of the repository, and has
# the base port of a demo in $base.
#
# shellcheck shell=bash
gen=rpc/client-checks/protocols/gen # where Node.js and Go find the libraries

# block HEADING prints the first block of code below a heading.
block() {
  awk -v heading="$1" '
    /^#/ && !inside { found = $0 ~ "^#+ " heading "$" }
    found && inside && /^```$/ { inside = 0 }
    found && inside && count == 1
    found && /^```./ { inside = 1; count++ }' docs/languages.md
}

# example HEADING prints the first block with the ports of the demo.
example() { block "$1" | sed "s/7379/$((base + 309))/; s/7070/$base/"; }

# build_go BINARY builds the example for Go, followed by the statements on the input.
build_go() {
  mkdir -p "$gen/_example" # the underscore hides it from ./...
  {
    cat <<'GO'
package main

import ("context"; "fmt"; "log"; "os"; "time"; "github.com/redis/go-redis/v9")

func main() {
	if err := run(context.Background()); err != nil { log.Fatal(err) }
}

func run(ctx context.Context) error {
GO
    example Go
    cat
    echo 'return nil }'
  } >"$gen/_example/main.go"
  go build -o "$1" "./$gen/_example"
}
