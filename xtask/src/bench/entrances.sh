#!/bin/sh
# Three entrances behind HAProxy, for `cargo xtask bench --only production`. Usage: entrances.sh IMAGES RUNS
# Prints lines of `NAME NUMBER`.
set -eu
images=$1
runs=$2
# No name is looked up outside.
export RES_OPTIONS=attempts:0
# shellcheck disable=SC2086
set -- $HOSTS
haproxy=$NETWORK-balancer

skep() { "$SKEP_BIN" --name prod "$@"; }
trap 'docker rm -f "$haproxy" >&2' EXIT

# Prints the requests a second that the URL $2 serves, under the name $1.
time_requests() {
    docker exec "$haproxy" wrk --threads 1 --connections 32 --duration 8s "$2" >wrk.out
    if grep -e Non-2xx -e 'Socket errors' wrk.out >&2; then return 1; fi
    sed -n "s|^Requests/sec: *|$1 |p" wrk.out
}

# Sends the balancer 10 requests a second, each on a new connection, and prints their statuses.
visit() {
    until [ -e finished ]; do
        curl -s --noproxy '*' --cacert shop.pem --connect-to "::$address:" --max-time 35 --rate 10/s --http1.1 \
            -H 'Connection: close' -o /dev/null -w '%{http_code}\n' 'https://shop.example/?[1-10]' || :
    done
}

# Runs the arguments from $2 on under 50 requests a second, and prints the result under the name $1.
count_losses() {
    name=$1
    shift
    rm -f finished statuses
    for _ in 1 2 3 4 5; do visit >>statuses & done
    "$@" >&2
    touch finished
    wait
    echo "$name {\"sent\": $(wc -l <statuses), \"lost\": $(grep -vc 200 statuses || :)}"
}

# The third host falls silent, until Swarm has replaced its tasks.
lose_host() {
    until [ -s statuses ]; do sleep 0.1; done
    docker exec "$NETWORK-too-too" ip link set eth0 down
    until docker exec "$NETWORK" docker node ls 2>&1 | grep -q Down; do sleep 1; done
    until docker exec "$NETWORK" docker service ps -f desired-state=running shop_web | grep -c 'Running .* ago' | grep -qx 3; do
        sleep 1
    done
}

openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=shop -out shop.pem -keyout shop.key \
    -addext 'subjectAltName=DNS:shop.example,DNS:*.shop.example' -addext basicConstraints=CA:FALSE 2>/dev/null
cat >Caddyfile <<'END'
{
    auto_https off
}
:8443 {
    tls /shop.pem /shop.key
    reverse_proxy tasks.shop_reused:80
}
END
cat >compose.yaml <<'END'
x-one: &one {image: "localhost/nginx:1.26", deploy: {endpoint_mode: dnsrr, placement: {constraints: [node.hostname == web2]}}}
services:
  web:
    image: localhost/nginx:1.26
    deploy: {replicas: 3, endpoint_mode: dnsrr}
    x-skep-https: {host: shop.example, port: 80}
  single:
    <<: *one
    x-skep-https: {host: single.shop.example, port: 80}
  reused:
    <<: *one
    x-skep-https: {host: reused.shop.example, port: 80, reuse-connections: true}
  plain:
    image: localhost/caddy:2
    command: caddy run --config /Caddyfile
    configs: [Caddyfile, shop.pem, shop.key]
    ports: [{target: 8443, published: 8443, mode: host}]
    deploy: {endpoint_mode: dnsrr, placement: {constraints: [node.hostname == web1]}}
configs: {Caddyfile: {file: Caddyfile}, shop.pem: {file: shop.pem}, shop.key: {file: shop.key}}
END
printf 'name = "prod"\ndriver = "ssh"\nknown-hosts = "known_hosts"\n' >skep.prod.toml
printf '[[node]]\nname = "%s"\nhost = "ann@%s"\nkey = "%s"\nrole = "manager"\n' \
    web1 "$1" "$HOST_KEY" web2 "$2" "$HOST_KEY" web3 "$3" "$HOST_KEY" >>skep.prod.toml
skep file pin >&2
skep up >&2
skep image load "$images/nginx-1.26.tar" "$images/caddy-2.tar" >&2
for host in web1 web2 web3; do skep ssh $host sudo docker tag localhost/caddy:2 localhost/caddy:next; done

# This is the configuration of the manual.
config=$(sed -n "/^# haproxy.cfg/,/web3/{s/192.0.2.11/$1/; s/192.0.2.12/$2/; s/192.0.2.13/$3/; p}" "$(dirname "$0")/../../../docs/entrances.md")
docker run -d --init --name "$haproxy" --network "$NETWORK" --dns 127.0.0.1 -e "config=$config" \
    --add-host "single.shop.example:$1" --add-host "reused.shop.example:$1" \
    "$BALANCER" sh -c 'printenv config >/haproxy.cfg && exec haproxy -db -f /haproxy.cfg' >&2
address=$(docker inspect -f '{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}' "$haproxy")
cat >>skep.prod.toml <<END
[stack.shop]
compose = ["compose.yaml"]
[proxy]
image = "localhost/caddy:2"
acme-server = "https://localhost:1/unused"
certificates = [{certificate = "shop.pem", key = "shop.key"}]
nodes = ["web1", "web2", "web3"]
trusted-proxies = ["$address"]
proxy-protocol = true
END
skep up >&2

for _ in $(seq "$runs"); do
    time_requests single https://single.shop.example:443/
    time_requests reused https://reused.shop.example:443/
    time_requests plain https://reused.shop.example:8443/
done

sed -i 's/caddy:2/caddy:next/' skep.prod.toml
count_losses image skep up
count_losses host lose_host
