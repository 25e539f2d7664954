#!/bin/sh
# `skep top` and the request log, beside three hosts, for `cargo xtask bench --only monitoring`.
# Usage: top.sh IMAGES RUNS RELAY. Prints lines of `NAME NUMBER`.
set -eu
images=$1
runs=$2
relay=$3
# No name is looked up outside.
export RES_OPTIONS=attempts:0 PATH="$PWD/bin:$PATH" DISTANCE=0
# shellcheck disable=SC2086
set -- $HOSTS

skep() { "$SKEP_BIN" --name prod "$@"; }

# Prints the proxy's processor time so far, in microseconds.
# shellcheck disable=SC2016
count_time() { docker exec "$NETWORK" sh -c 'cat /proc/$(pidof caddy)/stat' | awk '{ print ($14 + $15) * 10000 }'; }

mkdir -p bin "$HOME/.ssh"
printf 'Host web%s\n HostName %s\n' 1 "$1" 2 "$2" 3 "$3" >"$HOME/.ssh/config"
cat >>"$HOME/.ssh/config" <<END
Host *
 User ann
 IdentityFile $HOST_KEY
 UserKnownHostsFile $HOME/.ssh/known_hosts
 StrictHostKeyChecking accept-new
 ProxyCommand sh -c 'exec $relay %h %p \$DISTANCE'
END
printf '#!/bin/sh\nexec /usr/bin/ssh -F %s/.ssh/config "$@"\n' "$HOME" >bin/ssh
chmod +x bin/ssh
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=shop -out shop.pem -keyout shop.key \
    -addext subjectAltName=DNS:shop.example 2>/dev/null
cat >compose.yaml <<'END'
services:
  web: {image: "localhost/nginx:1.26", deploy: {replicas: 3}, x-skep-https: {host: shop.example, port: 80}}
  idle: {image: "ping:latest", init: true, command: sleep 1d, deploy: {replicas: 27}}
END
skep file init --host web1 --host web2 --host web3 >&2
sed -i "/^name = \"prod\"/a images = ['$images/caddy-2.tar', '$images/nginx-1.26.tar', '$images/ping-latest.tar']" skep.prod.toml
cat >>skep.prod.toml <<'END'
[proxy]
image = "localhost/caddy:2"
acme-server = "https://localhost:1/unused"
certificates = [{certificate = "shop.pem", key = "shop.key"}]
log-requests = true
END
skep up >&2
sed -i '/^images = /d' skep.prod.toml

# The proxy's own time varies less than the rate, for which the client and nginx share the same cores.
for _ in $(seq $((runs * 3))); do
    for logs in false true; do
        sed -i "s/^log-requests.*/log-requests = $logs/" skep.prod.toml
        skep up >&2
        before=$(count_time)
        docker run --rm --network "$NETWORK" --dns 127.0.0.1 --add-host "shop.example:$1" "$BALANCER" \
            wrk --threads 1 --connections 32 --duration 6s https://shop.example:443/ >wrk.out
        if grep -e Non-2xx -e 'Socket errors' wrk.out >&2; then exit 1; fi
        echo "log $logs $((($(count_time) - before) / $(awk '/requests in/ { print $1 }' wrk.out)))"
    done
done

sockets=$XDG_RUNTIME_DIR
for DISTANCE in 0 100; do
    XDG_RUNTIME_DIR=$(mktemp -d "$sockets/XXX")
    skep top >&2
    for _ in $(seq $((runs * 3))); do
        start=$(date +%s%3N)
        skep top | grep '^shop.example' >&2
        echo "top $DISTANCE $(($(date +%s%3N) - start))"
    done
done
