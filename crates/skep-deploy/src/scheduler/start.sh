#!/bin/sh
# Usage: start.sh JOB UNIX_TIME
# Claims a time in the job's label, and starts its run: see docs/internals/design/0021-a-run-is-an-empty-rollback.md.
#
# `docker service update` cannot require the version of the service that this script has seen, so it calls the API.
set -uf

job=$1
due=$2
claim="$due $(hostname)"
label='"skep.schedule.claim"'
replicas='"Replicated":{"Replicas"'

directory=$(mktemp -d) && cd "$directory" || exit
trap 'rm -r "$directory"' EXIT

# Sends a method and path with the body in the file $2. Writes the response to the file `response`.
send_request() {
    rm -f request && mkfifo request || return
    {
        printf '%s HTTP/1.0\r\nContent-Type: application/json\r\nContent-Length: %s\r\n\r\n' "$1" "$(wc -c <"$2")"
        cat "$2"
    } >request &
    # The engine cancels a request whose input ends. A pipe that is also open for writing never ends.
    timeout 20 docker system dial-stdio <>request >response 2>&1
    head -n 1 response | grep -q '^HTTP/1.. 200 ' && return
    # A response that broke off can contain the job's variables.
    grep '^{"message":' response >error
    return 1
}

# Sets `version` and `claimed`, and writes the files `spec` and `previous`. No pattern can match in a JSON string, whose
# quotes are escaped.
read_job() {
    send_request "GET /services/$job" /dev/null || return
    tail -n 1 response | sed 's/,"Spec":{/\n{/; s/,"PreviousSpec":{/\n{/; s/,"Endpoint":{/\n/' >parts
    version=$(sed -n '1s/.*"Index":\([0-9]*\).*/\1/p' parts)
    sed -n 2p parts >spec
    sed -n 3p parts >previous
    claimed=$(grep -o "$label"':"[^"]*' spec | sed -n '1s/.*"//p')
    [ -n "$claimed" ]
}

# Updates the job with the sed program $1 and the query $2, unless it has changed since read_job.
update_job() {
    sed "$1" spec >body && send_request "POST /services/$job/update?version=$version${2-}" body
}

# Prints the tasks that have not ended, each as @NODE. A node that is down never reports the end of its tasks.
list_runs() {
    timeout 20 docker node ls --format '{{.ID}} {{.Status}}' >nodes &&
        timeout 20 docker service ps --no-resolve --no-trunc --format '@{{.Node}} {{.DesiredState}} {{.CurrentState}}' \
            "$job" >tasks &&
        awk 'NR == FNR { is_up["@" $1] = $2 != "Down"; next }
            $3 !~ /Complete|Shutdown|Failed|Rejected|Remove|Orphaned/ && (is_up[$1] || $2 == "Running")' nodes tasks
}

finish_with() {
    echo "$job, due $(date -u -d "@$due" '+%F %R') UTC: $1"
    exit "${2-0}"
}

# Sends the next request. Each step follows from the job's state, so a lost response does not start a second run.
advance_start() {
    read_job || return
    if [ "${claimed%% *}" -lt "$due" ]; then
        held=$(timeout 20 docker node ls --quiet --filter node.label=skep.schedules) || return
        [ -z "$held" ] || exit 0
        runs=$(list_runs) || return
        # After any update of its service, Swarm stops looking for a node for a task (swarmkit, `noSuitableNode`).
        case $runs in *'@ '*) exit 0 ;; esac
        stage=claimed
        update_job "s/$label:\"[^\"]*/$label:\"$claim/"
    elif [ "$claimed" != "$claim" ] || [ "$stage" = new ]; then
        exit 0
    elif [ -n "$runs" ]; then
        finish_with "skipped, because the previous run has not ended"
    elif [ "$stage" = scaled ] && ! grep -qF "$replicas:0}" spec; then
        finish_with started
    elif ! grep -qF ',"UpdateStatus":{' parts; then
        if cmp -s spec previous; then update_job '' '&rollback=previous'; else update_job ''; fi
    elif grep -qF "$replicas:0}" spec; then
        stage=scaled
        update_job "s/$replicas:0}/$replicas:1}/"
    else
        finish_with started
    fi
}

stage=new
: >error
for _ in $(seq 40); do
    advance_start || sleep 1
done
finish_with "cannot start the run $(cat error)" 1
