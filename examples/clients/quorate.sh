#!/bin/sh
# A client for Quorate's HTTP protocol. It needs curl 7.76 and jq.
#
#   quorate.sh call METHOD JSON              prints the result of a method
#   quorate.sh lock NAME TTL_MS COMMAND...   runs a command under a lock, with $FENCING_TOKEN
#
# The exit code is 1 for a result with `ok: false`, and 2 for an error. After an error, the call may
# have had an effect. QUORATE_URLS lists the servers, with spaces. QUORATE_TOKEN is a bearer token.
set -u

# All attempts carry one idempotency key, so the call has at most one effect.
call() {
  key=$(od -An -N16 -tx1 /dev/urandom | tr -d ' \n')
  for pause in 0 1 2 4; do
    sleep $pause
    for url in ${QUORATE_URLS:-http://127.0.0.1:2379}; do
      # The token goes through standard input, because other users can read the arguments.
      if body=$(echo "${QUORATE_TOKEN:+Authorization: Bearer $QUORATE_TOKEN}" |
        curl --silent --show-error --fail-with-body --connect-timeout 5 --max-time 75 \
          --header @- --header 'Content-Type: application/json' --header "Idempotency-Key: $key" \
          --data-raw "$2" "$url/v1/$1"); then
        printf '%s\n' "$body"
        [ "$(field ok "$body")" = true ]
        return
      fi
      [ "$(field retry "$body")" = never ] && break 2
    done
  done
  printf '%s\n' "$body" >&2
  return 2
}

field() {
  printf '%s' "$2" | jq --raw-output ".$1" 2>/dev/null
}

lock() {
  name=$1 ttl=$2
  shift 2
  lease=$(call lock/lease "$(jq -n --arg name "$name" --argjson ttlMs "$ttl" '{$name, $ttlMs}')") || {
    status=$?
    field why "$lease" >&2
    return $status
  }
  FENCING_TOKEN=$(field token "$lease") "$@"
  status=$?
  # If this fails, the lease ends at its deadline.
  (call lock/releaseLease "$(printf '%s' "$lease" | jq --arg name "$name" '{$name, id}')") >/dev/null
  return $status
}

case ${1:-} in
call | lock) "$@" ;;
*) sed -n '4,5s/^# *//p' "$0" >&2 && exit 2 ;;
esac
