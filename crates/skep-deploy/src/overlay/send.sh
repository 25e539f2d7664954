# shellcheck shell=sh
# Sends a small and a full-sized packet to addresses of the ingress network: send SECONDS IS_ENCRYPTED ADDRESS…
# Prints a line for each address: "ADDRESS passed", "ADDRESS blocked", or "ADDRESS small" if only small packets pass.
# The last line is "plain" if the kernel has encrypted no packet although it should have.
seconds=$1 is_encrypted=$2
shift 2
export LC_ALL=C

inside() { nsenter --net=/var/run/docker/netns/ingress_sbox "$@"; }

# Succeeds if the address $1 answers a packet with $2 bytes of data. Not every host has ping, but the refusal of a UDP
# packet for a closed port is an answer, too.
if command -v bash >/dev/null; then
    # shellcheck disable=SC2016
    exchange() {
        inside bash -c 'exec 3<>"/dev/udp/$0/9"; dd if=/dev/zero bs="$1" count=1 >&3; read -t 1 <&3' "$@" 2>&1 |
            grep -q refused
    }
else
    exchange() { inside ping -c 1 -W 1 -s "$2" "$1" >/dev/null 2>&1; }
fi

# Nodes need some seconds to learn of a new one.
retry() {
    end=$(($(date +%s) + $1))
    until exchange "$2" "$3"; do [ "$(date +%s)" -lt $end ] || return 1; done
}

# A host that lacks a tool must not look like one behind a firewall.
mtu=$(inside ip -o link show eth0 | sed -n 's/.* mtu \([0-9]*\).*/\1/p')
[ -n "$mtu" ] || exit 1
exchange 127.0.0.1 8

# The state also has the keys, which must stay on this host.
list_sequence_numbers() { ip xfrm state | grep -o 'oseq 0x[1-9a-f][0-9a-f]*' || :; }
[ "$is_encrypted" = false ] || before=$(list_sequence_numbers)

for address; do
    if ! retry "$seconds" "$address" 8; then
        echo "$address blocked"
    elif ! retry 5 "$address" $((mtu - 28)); then
        echo "$address small"
    else
        echo "$address passed"
    fi &
done
wait
[ "$is_encrypted" = false ] || [ "$(list_sequence_numbers)" != "$before" ] || echo plain
