# shellcheck shell=bash
# The automatic health check: check HOST PORT PATH 2xx|below-500
#
# It runs in a task's container, in the node's bash or BusyBox, and uses no program of the image. It prints why the task
# does not answer. The exit codes are those of `FindingKind` in skep-service.
STARTING=10 SUSPECT=11 UNREACHABLE=12
host=$1 port=$2 path=$3 accepted=$4
directory=${0%/*}

fail() {
    printf '%s\n' "$2" >&4
    exit "$1"
}

# Sends the request as the proxy would. Standard input and output are the connection.
request() {
    trap '' PIPE
    printf '%s\r\n' "GET $path HTTP/1.1" "Host: $host" "X-Forwarded-Host: $host" 'X-Forwarded-Proto: https' \
        'User-Agent: skep-health' 'Accept: */*' 'Connection: close' ''
    IFS=$' \r' read -r -t 20 -n 200 protocol status _ || fail $STARTING "it sends no response to GET $path"
    # Interim responses, such as 103, precede the real one.
    while case $protocol:$status in HTTP/*:1??) ;; *) false ;; esac do
        protocol=
        until [ "${protocol%%/*}" = HTTP ]; do
            IFS=$' \r' read -r -t 20 protocol status _ || fail $STARTING "it sends no response to GET $path"
        done
    done
    # Servers log an error if a client leaves before the end of the response.
    read -r -t 1 -d '' -n 262144 _
    case $protocol:$status:$accepted in
    HTTP/*:2??:* | HTTP/*:[34]??:below-500) exit 0 ;;
    HTTP/*:50[234]:*) fail $STARTING "it answers $status to GET $path" ;;
    HTTP/*:[3-5][0-9][0-9]:*) fail $SUSPECT "it answers $status to GET $path" ;;
    *) fail $SUSPECT "it does not speak HTTP on port $port" ;;
    esac
}

# Sets `name` to an address of /proc/net/tcp or tcp6, whose 32-bit words are little-endian.
name_address() {
    hex=${1#0000000000000000FFFF0000}
    case $hex in
    00000000 | 00000000000000000000000000000000) name=all ;;
    ????????) name=$((0x$hex & 255)).$((0x$hex >> 8 & 255)).$((0x$hex >> 16 & 255)).$((0x$hex >> 24)) ;;
    00000000000000000000000001000000) name='[::1]' ;;
    *) name='[one IPv6 address]' ;;
    esac
}

# A task has an address in each of its networks, and only a socket for all of them is sure to get the proxy's requests.
check_sockets() {
    bound='' others=''
    for table in /proc/net/tcp /proc/net/tcp6; do
        [ -e $table ] || continue
        while read -r _ socket _ state _; do
            # The listening sockets follow the heading, and precede all connections.
            case $state in st) continue ;; 0A) ;; *) break ;; esac
            name_address "${socket%:*}"
            number=$((0x${socket#*:}))
            case $name:$number in
            "all:$port") return ;;
            127.0.0.11:*) ;; # This is the engine's name server.
            *:"$port") bound=${bound:-$name} ;;
            all:*) case "$others," in *" $number,"*) ;; *) others="$others, $number" ;; esac ;;
            *) others="$others, $name:$number" ;;
            esac
        done <$table
    done
    [ -z "$bound" ] || fail $UNREACHABLE "it listens on $bound:$port instead of 0.0.0.0:$port"
    [ -z "$others" ] || fail $SUSPECT "it listens on ${others#, } instead of port $port"
    fail $STARTING "it does not listen on port $port"
}

# Sets `address` to the task's own address in the network of its default gateway. Another one may be in the network
# ingress, where the engine drops each connection that a task opens (moby, `addRedirectRules`).
find_address() {
    gateway=0 network=0 mask=0
    while read -r _ target via _ _ _ _ bits _; do
        case $bits in
        Mask) ;;
        00000000) gateway=$((0x$via)) ;;
        *) [ $((gateway & 0x$bits)) != $((0x$target)) ] || network=$((0x$target)) mask=$((0x$bits)) ;;
        esac
    done </proc/net/route
    while IFS=' .' read -r mark a b c d; do
        [ "$mark" != '|--' ] || address=$a.$b.$c.$d number=$((a | b << 8 | c << 16 | d << 24))
        [ "$b" != LOCAL ] || [ "${address%%.*}" = 127 ] || [ $((number & mask)) != $network ] || return
    done </proc/net/fib_trie
    address=127.0.0.1
}

[ "${5:-}" != connected ] || request
exec 4>&1
check_sockets
find_address
if [ -n "${BASH_VERSION:-}" ]; then
    (request <>"/dev/tcp/$address/$port" >&0)
else
    set -- "$directory/loader" --library-path "$directory"
    "$@" "$directory/nc" "$address" "$port" -e "$@" "$directory/sh" "$0" "$host" "$port" "$path" "$accepted" connected
fi
code=$?
[ $code != 1 ] || fail $SUSPECT "it accepts no connection on $address:$port"
exit $code
