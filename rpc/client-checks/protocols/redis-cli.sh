#!/usr/bin/env bash
# redis-cli.sh RPC PORT ORIGIN_PID publishes events with redis-cli and checks the node's answers. It
# pauses the origin's process for short times.
set -euo pipefail
source "$(dirname "${BASH_SOURCE[0]}")/expect.sh"
rpc=$1 port=$2 origin=$3

bus() { redis-cli -h 127.0.0.1 -p "$port" "$@"; }

# check OPERATION prints the freshness and the cost of an operation.
check() {
  local answer
  answer=$(ask --header 'X-Tenant-Id: 123' "$rpc/api/credits/check/$1")
  echo "$(header Tenantry-Freshness "$answer") $(body "$answer")"
}

# costs OPERATION COST prints the body of such an answer.
costs() { echo "{\"operation\":\"$1\",\"creditCost\":$2,\"canAfford\":true}"; }

# A read activates the tenant, so that the node receives its events.
subscribed() {
  check crm.leads.create >/dev/null
  for channel in crm:123:credit-configs crm:123:credit-config-changed; do
    eventually "the node subscribes to $channel" "$channel 1" numsub "$channel"
  done
}
numsub() { bus pubsub numsub "$1" | paste -sd ' '; }

# unversioned CHANNEL MESSAGE OPERATION COST CONFIRMED checks that an event without a version
# applies at once, until the origin answers. The origin is paused, so that it cannot answer too
# early.
unversioned() {
  kill -STOP "$origin"
  equal "an event on $1 has a receiver" 1 "$(bus publish "$1" "$2")"
  eventually "it makes $3 cost $4, provisionally" "provisional $(costs "$3" "$4")" check "$3"
  kill -CONT "$origin"
  eventually "then the origin's word counts" "fresh $(costs "$3" "$5")" check "$3"
}

seeds_message='{"eventId":"change-123","eventType":"credit-config-changed","tenantId":"123",
 "data":{"operationCode":"crm.leads.create","changedFields":["credit_cost"],"newValue":3.0,"oldValue":2.5}}'

# versioned VERSION COST
versioned() {
  bus publish crm:123:credit-configs '{"eventId":"change-'"$1"'","eventType":"credit-config-changed","tenantId":"123","version":'"$1"',
    "data":{"operationCode":"crm.leads.create","newValue":'"$2"'}}' >/dev/null
}

# An event with a version needs no confirmation. When a later event without one is confirmed, the
# time for a confirmation has passed.
versions() {
  local before
  before=$(check crm.leads.update)
  before=${before#*\"creditCost\":} before=${before%%,*}
  versioned 8 4.25
  eventually "an event with a version is fresh at once" "fresh $(costs crm.leads.create 4.25)" check crm.leads.create
  versioned 8 4.25
  unversioned crm:123:credit-configs "${seeds_message//crm.leads.create/crm.leads.update}" crm.leads.update 3.0 "$before"
  equal "the one with a version stays, also if its event is repeated" "fresh $(costs crm.leads.create 4.25)" "$(check crm.leads.create)"
  versioned 7 9.75
  eventually "an older one with another cost makes the node ask the origin" "fresh $(costs crm.leads.create 2.5)" check crm.leads.create
}

subscribed
unversioned crm:123:credit-config-changed "$seeds_message" crm.leads.create 3.0 2.5
unversioned crm:123:credit-configs "$seeds_message" crm.leads.create 3.0 2.5
versions
