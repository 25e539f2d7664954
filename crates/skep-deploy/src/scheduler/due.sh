#!/bin/sh
# Usage: due.sh UNIX_TIME MINUTES HOURS DAYS MONTHS WEEKDAYS TZ
# Prints the last time in the past hour at which a job was due, or 0.
#
# A line in a crontab cannot do this: crond has one time zone, skips or repeats a job when the clocks change, and forgets
# a time at which the swarm had no leader.
set -eu

now=$(($1 / 60))

# The first program prints each minute with the zone's offset. It begins early enough to see a change of the clocks.
TZ=$7 awk -v now="$now" 'BEGIN {
    for (minute = now - 240; minute <= now; minute++) print minute, strftime("%z", minute * 60)
}' | TZ=UTC0 awk -v now="$now" -v minutes="$2" -v hours="$3" -v days="$4" -v months="$5" -v weekdays="$6" '
    # Some versions of BusyBox read a number with a leading zero as octal.
    function parse_digits(text) { return substr(text, 1, 1) * 10 + substr(text, 2, 1) }
    function has_value(list, text) { return list == "*" || index("," list ",", "," parse_digits(text) ",") }
    function matches_clock(time, part) {
        split(strftime("%M %H %d %m 0%w", time * 60), part, " ")
        return has_value(minutes, part[1]) && has_value(hours, part[2]) && has_value(months, part[4]) &&
            (has_value(days, part[3]) || has_value(weekdays, part[5]))
    }
    {
        offset = parse_digits(substr($2, 2)) * 60 + parse_digits(substr($2, 4))
        clock = $1 + (substr($2, 1, 1) == "-" ? -offset : offset)
        # A job with fixed hours sees each time of the clock once, also one that the clock skips or repeats.
        if (NR == 1 || hours == "*") seen = clock - 1
        while (seen < clock) {
            seen++
            if ($1 > now - 60 && matches_clock(seen)) due = $1
        }
    }
    END { printf "%.0f\n", due * 60 }
'
