# Checks for the clients that are bash scripts. Each check prints one line. A failed check does not
# end the script.
#
# shellcheck shell=bash
client=$(basename "$0" .sh)

# equal WHAT WANT GOT
equal() { verdict "$@" "$([[ $3 == "$2" ]] && echo ok)"; }

# contains WHAT PART GOT
contains() { verdict "$@" "$([[ $3 == *"$2"* ]] && echo ok)"; }

# matches WHAT REGEXP GOT
matches() { verdict "$@" "$([[ $3 =~ $2 ]] && echo ok)"; }

verdict() {
  if [[ $4 == ok ]]; then
    echo "ok      $client: $1"
  else
    echo "FAILED  $client: $1: want ${2//$'\n'/ }, got ${3//$'\n'/ }"
  fi
}

# eventually WHAT WANT COMMAND... repeats a command until it prints WANT, or until the time is up.
eventually() {
  local end=$((SECONDS + 10)) got
  until got=$("${@:3}") && [[ $got == "$2" ]] || ((SECONDS >= end)); do sleep 0.02; done
  equal "$1" "$2" "$got"
}

# ask [OPTION]... URL prints the response with its headers, or curl's error. It ignores the user's
# settings for curl and proxies.
ask() { (curl -q --noproxy '*' --silent --show-error --max-time 10 --include "$@" 2>&1 || true) | tr -d '\r'; }

# status ANSWER, header NAME ANSWER, body ANSWER
status() { sed -n '1s/^HTTP[^ ]* \([0-9]*\).*/\1/p' <<<"$1"; }
header() { sed -n "1,/^\$/s/^$1: //Ip" <<<"$2"; }
body() { sed '1,/^$/d' <<<"$1"; }

# pause PID stops a process, and waits until all of its threads have stopped.
pause() {
  kill -STOP "$1"
  while grep -qs '^State:.[^T]' /proc/"$1"/task/*/status; do sleep 0.01; done
}
