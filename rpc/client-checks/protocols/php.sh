#!/usr/bin/env bash
# php.sh FOLDER REDIS_PORT ORIGIN PORT PORT lints deploy/examples/php/Guard.php, and runs
# it in workers of "php -S". It starts two nodes with tokens on the ports, and the second has TLS.
set -euo pipefail
source "$(dirname "${BASH_SOURCE[0]}")/expect.sh"
source "$(dirname "${BASH_SOURCE[0]}")/manual.sh"
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."
folder=$1/php redis=$2 origin=$3 first=127.0.0.1:$4 second=tls://127.0.0.1:$5
sources=rpc/client-checks/protocols/php
mkdir "$folder"
trap '{ kill -KILL $(jobs -p) || true; wait; } 2>/dev/null' EXIT

export GUARD=$PWD/deploy/examples/php/Guard.php
contains "the guard compiles" "No syntax errors" "$(php -l "$GUARD" 2>&1)"
equal "the style is PSR-12" "" "$(phpcs -q --standard=PSR12 "$GUARD" "$sources" 2>&1)"

# await COMMAND... repeats a command until it succeeds. The caller of this script limits the time.
await() { until "$@" >/dev/null 2>&1; do sleep 0.05; done; }

TENANTRY_TOKEN=$(bin/tenantry token new --name php --tenants 123 --file "$folder/tokens.yaml" \
  2>/dev/null)
export TENANTRY_TOKEN
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=127.0.0.1 \
  -addext subjectAltName=IP:127.0.0.1 -keyout "$folder/key.pem" -out "$folder/cert.pem" 2>/dev/null

declare -A pids # by address

# start_node ADDRESS returns when the node can decide.
start_node() {
  local port=${1##*:} tls=() section=
  if [[ $1 == tls:* ]]; then
    tls=(--tls --cacert "$folder/cert.pem")
    section="tls: {cert: $folder/cert.pem, key: $folder/key.pem}"
  fi
  cat >"$folder/$port.yaml" <<YAML
listen: {rpc: "127.0.0.1:0", admin: "127.0.0.1:0", gossip: "127.0.0.1:0", resp: "127.0.0.1:$port"}
auth: {mode: tokens, tokens_file: "$folder/tokens.yaml"}
redis: {addresses: ["127.0.0.1:$redis"], namespace: php$port}
origin: {url: "$origin"}
$section
YAML
  env -i bin/tenantry serve --config "$folder/$port.yaml" >"$folder/$port.log" 2>&1 &
  pids[$1]=$!
  REDISCLI_AUTH=$TENANTRY_TOKEN await redis-cli -e -p "$port" "${tls[@]}" \
    tenantry.authorize 123 crm.leads.create user-1
}
start_node "$first"
start_node "$second"

declare -A fakes workers
php "$sources/fake.php" >"$folder/fakes" &
await grep -q ready "$folder/fakes"
while read -r name address; do
  fakes[$name]=$address
done <"$folder/fakes"
fakes[dead]=127.0.0.1:1

# By default, the pool of phpredis tests a connection before it hands it to the next request. The
# guard must be safe with the other settings too.
for setting in pooling_enabled=1 pooling_enabled=0 echo_check_liveness=0; do
  php -d "redis.pconnect.$setting" -d "openssl.cafile=$folder/cert.pem" -d display_errors=1 \
    -S 127.0.0.1:0 "$sources/index.php" 2>"$folder/$setting.log" &
  await grep -q started "$folder/$setting.log"
  workers[$setting]=$(grep -o -m 1 'http://[0-9.:]*' "$folder/$setting.log")
done

# page QUERY [SETTING] prints the answers of a worker. The limit leaves room for a busy machine.
page() { body "$(ask --max-time 8 "${workers[${2:-pooling_enabled=1}]}/?$1")"; }

# everywhere WHAT REGEXP QUERY asks all workers at once.
everywhere() {
  local setting requests=()
  for setting in "${!workers[@]}"; do
    matches "$1, with $setting" "$2" "$(page "$3" "$setting")" &
    requests+=("$!")
  done
  wait "${requests[@]}"
}

# connection prints the number of a new connection to the first node. Each one gets the next.
connection() { REDISCLI_AUTH=$TENANTRY_TOKEN redis-cli -p "${first##*:}" client id; }

both=nodes=$first,$second
usage=$(block PHP | sed "s/127.0.0.1:7379/$first/")
equal "the example runs" '[true,false]' \
  "$(php -r "require '$GUARD'; $usage"' echo json_encode([$mayWrite, $mayInvite]);' 2>&1)"
everywhere "an owner may, and a stranger may not" '^yes no$' "nodes=$first&users=user-1,stranger"
before=$(connection)
everywhere "a node takes current" '^yes no$' "nodes=$first&users=user-1,stranger&current"
equal "requests share a connection" "$((before + 1))" "$(connection)"
equal "TLS works" "yes no" "$(page "nodes=$second&users=user-1,stranger")"
contains "a wrong token is an error" WRONGPASS "$(page "nodes=$first&users=user-1&token=wrong")"
contains "no token is an error" WRONGPASS "$(page "nodes=$first&users=user-1&token=")"
matches "an invalid tenant is named" '^invalid.*tenant' "$(page "$both&users=user-1&tenant=a:b")"
matches "an invalid address is named" '^invalid.*HOST:PORT' "$(page "nodes=a&users=user-1")"
matches "an empty user is an error" '^error.*user: missing' "$(page "$both&users=")"
equal "current finds a removal" "yes no" \
  "$(page "nodes=${fakes[behind]}&users=u") $(page "nodes=${fakes[behind]}&users=u&current")"

while read -r want names; do
  nodes=
  for name in $names; do nodes+=,${fakes[$name]}; done
  matches "${names// /, then } is $want" "^$want( |\$)" "$(page "nodes=${nodes#,}&users=u")"
done <<'CASES'
yes provisional
error stale
error text
no no yes
no stale_no yes
yes stale yes
no stale no yes
yes error yes
error error provisional
error throttled yes
yes dead provisional
yes silent yes
error silent silent silent silent
CASES

late=nodes=${fakes[late]}
everywhere "a late yes misses the same request" '^error .* no$' "$late&users=user-1,stranger"
everywhere "a request dies before its reply" 'Maximum execution time' "$late&die"
everywhere "its yes misses the next request" '^(no|error .*out of step.) no$' \
  "$late&users=stranger,stranger"

everywhere "the workers connect" '^yes$' "nodes=$first&users=user-1"
pause "${pids[$first]}"
everywhere "a frozen node is an error" '^error' "nodes=$first&users=user-1"
kill -CONT "${pids[$first]}"
everywhere "then a stranger is denied" '^no yes$' "nodes=$first&users=stranger,user-1"

pause "${pids[$first]}"
everywhere "the second node replaces a frozen one" '^yes no$' "$both&users=user-1,stranger"
pause "${pids[$second]}"
everywhere "two frozen nodes are an error" '^error' "$both&users=user-1"
kill -CONT "${pids[$first]}" "${pids[$second]}"
everywhere "both come back" '^no yes$' "$both&users=stranger,user-1"

# restart WHAT ADDRESS OTHER ends the node that the workers ask first, and starts it again.
restart() {
  local signal users=users=user-1,stranger
  for signal in TERM KILL; do
    kill "-$signal" "${pids[$2]}"
    {
      everywhere "$1: no decision is lost after SIG$signal" '^yes no$' "nodes=$2,$3&$users"
      wait "${pids[$2]}" || true
    } 2>/dev/null # hides the shell's notice
    start_node "$2"
    everywhere "$1: a restart loses none either" '^yes no$' "nodes=$2&$users"
  done
}
restart plaintext "$first" "$second"
restart TLS "$second" "$first"
