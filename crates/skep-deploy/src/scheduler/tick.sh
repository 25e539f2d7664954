#!/bin/sh
# Usage: tick.sh [UNIX_TIME]
# Starts the jobs that are due. All managers run this script, and start.sh lets one of them win.
set -euf

now=${1:-$(date +%s)}
format='{{.Spec.Name}} {{.CreatedAt.Unix}} {{index .Spec.Labels "skep.schedule.rule"}}'
format="$format"' {{index .Spec.Labels "skep.schedule.claim"}}'

ids=$(timeout 20 docker service ls --quiet --filter label=skep.schedule.rule)
[ -n "$ids" ] || exit 0

# shellcheck disable=SC2086 # Each ID is an argument.
timeout 20 docker service inspect --format "$format" $ids | {
    while read -r job created minutes hours days months weekdays zone claimed _; do
        due=$(sh "${0%/*}/due.sh" "$now" "$minutes" "$hours" "$days" "$months" "$weekdays" "$zone")
        if [ "$due" -gt "$created" ] && [ "$due" -gt "$claimed" ]; then
            sh "${0%/*}/start.sh" "$job" "$due" &
        fi
    done
    wait
}
