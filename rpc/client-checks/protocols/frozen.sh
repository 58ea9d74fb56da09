#!/usr/bin/env bash
# frozen.sh BASE_PORT PID FOLDER pauses a demo, and asks each client about an owner. After their
# timeouts, it resumes the demo and asks about a stranger, who must not get the owner's late yes.
# REDIS_PY names a Python with another version of redis-py.
set -euo pipefail
source "$(dirname "${BASH_SOURCE[0]}")/expect.sh"
source "$(dirname "${BASH_SOURCE[0]}")/manual.sh"
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."
base=$1 demo=$2 folder=$3/frozen
export TENANTRY_TOKEN=any PORT=$((base + 309))
mkdir "$folder"
trap 'kill -CONT "$demo"' EXIT

# Each program reads users, and prints "= yes", "= no", or "= error" for each. It ends with its
# input. The manual has no example for rueidis and ioredis, so they get the settings of its table.
go_loop='
for user := ""; ; {
	if _, err := fmt.Scan(&user); err != nil { break }
	yes, err := allowed(context.Background(), "123", "crm.leads.create", user)
	if err != nil { fmt.Println("= error", err) } else if yes { fmt.Println("= yes") } else {
		fmt.Println("= no")
	}
}'
node_loop='
import { createInterface } from "node:readline";
for await (const user of createInterface({ input: process.stdin })) {
  const answer = allowed("123", "crm.leads.create", user);
  console.log("=", await answer.then((yes) => (yes ? "yes" : "no"), (error) => `error ${error}`));
}
process.exit();'

build_go "$folder/go-redis" <<<"$go_loop"

cat >"$gen/_example/main.go" <<GO
package main

import ("context"; "fmt"; "log"; "time"; "github.com/redis/rueidis")

func main() {
	c, err := rueidis.NewClient(rueidis.ClientOption{InitAddress: []string{"127.0.0.1:$PORT"}})
	if err != nil { log.Fatal(err) }
	allowed := func(ctx context.Context, question ...string) (bool, error) {
		ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
		defer cancel()
		answer, err := c.Do(ctx, c.B().Arbitrary("TENANTRY.AUTHORIZE").Args(question...).Build()).ToMap()
		if err != nil { return false, err }
		yes := answer["allowed"]
		return yes.ToBool()
	}
	$go_loop
}
GO
go build -o "$folder/rueidis" "./$gen/_example"

cat <(example 'Node\.js' | grep -v '^client.destroy') - >"$gen/node-redis.js" <<<"$node_loop"

cat >"$gen/ioredis.js" <<JS
import { Redis } from "ioredis";
const client = new Redis({ port: $PORT, commandTimeout: 5000 });
const allowed = async (...words) => (await client.call("TENANTRY.AUTHORIZE", ...words))[1] === 1;
$node_loop
JS

cat <(example Python) - >"$folder/redis-py.py" <<'PYTHON'
import sys
for user in sys.stdin:
    try:
        print("= yes" if allowed("123", "crm.leads.create", user.strip()) else "= no")
    except redis.RedisError as error:
        print("= error", error)
PYTHON

# shell PATTERN runs the command of the example that matches, which may have several lines.
shell() {
  local user command output
  command=$(example Shell | sed -z 's/\\\n//g' | grep "$1")
  while read -r user; do
    if ! output=$(bash -c "${command/user-1/$user}" </dev/null); then
      echo "= error"
    elif [[ $output =~ allowed(.1|\":true) ]]; then
      echo "= yes"
    else
      echo "= no"
    fi
  done
}

declare -A inputs outputs

# launch NAME COMMAND... starts a program, and connects to its input and output.
launch() {
  local input output
  mkfifo "$folder/$1".{in,out}
  "${@:2}" <"$folder/$1.in" >"$folder/$1.out" 2>"$folder/$1.log" &
  exec {input}>"$folder/$1.in" {output}<"$folder/$1.out"
  inputs[$1]=$input
  outputs[$1]=$output
}

launch go-redis "$folder/go-redis"
launch rueidis "$folder/rueidis"
launch node-redis node "$gen/node-redis.js"
launch ioredis node "$gen/ioredis.js"
launch redis-py "${REDIS_PY:-/usr/bin/python3}" -u "$folder/redis-py.py"
launch redis-cli shell tenantry.authorize
launch curl shell curl

# round USER WANT WHAT [SECONDS] asks all programs at once. With timeouts of 5 s, the default leaves
# room for a busy machine, but not for a second timeout.
round() {
  local name line end=$((SECONDS + ${4:-9}))
  for name in "${!inputs[@]}"; do
    echo "$1" >&"${inputs[$name]}"
  done
  for name in "${!inputs[@]}"; do
    line=
    until [[ $line == "= "* ]]; do
      read -r -t "$((end > SECONDS ? end - SECONDS : 1))" line <&"${outputs[$name]}" ||
        line="= nothing in time $(tail -n 3 "$folder/$name.log")"
    done
    matches "$name $3" "^= $2" "$line"
  done
}

round user-1 yes "allows an owner" 60
pause "$demo"
round user-1 error "gives up at a frozen node"
kill -CONT "$demo"
round stranger 'no$' "denies a stranger after the late yes"
pause "$demo"
round user-1 error "gives up again"
round user-1 error "also gives up with a new connection"
kill -CONT "$demo"
round stranger 'no$' "denies a stranger after two late replies"
round user-1 yes "allows the owner again"
