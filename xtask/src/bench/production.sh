#!/bin/sh
# `cargo xtask bench --only production`, beside three hosts. Usage: production.sh IMAGES RUNS
# Prints lines of `NAME NUMBER`.
set -eu
images=$1
runs=$2
# No name is looked up outside.
export RES_OPTIONS=attempts:0 SSL_CERT_FILE="$PWD/shop.pem"

skep() { "$SKEP_BIN" --name prod "$@"; }
deploy() { VERSION=$1 skep up >&2; }

# Prints the milliseconds of an `up` in the store $2, without open connections.
time_up() {
    sockets=$(mktemp -d "$XDG_RUNTIME_DIR/XXX")
    start=$(date +%s%3N)
    SKEP_HOME=$2 XDG_RUNTIME_DIR=$sockets VERSION=1.22 skep up | grep -q 'up to date'
    echo "$1 $(($(date +%s%3N) - start))"
}

# Prints the milliseconds of several plans, over open connections.
time_plans() {
    for _ in $(seq $((runs * 5))); do
        start=$(date +%s%3N)
        VERSION=1.22 skep plan | grep -q 'up to date'
        echo "$1 $(($(date +%s%3N) - start))"
    done
}

openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=shop -out shop.pem -keyout shop.key \
    -addext 'subjectAltName=DNS:shop.example,DNS:*.shop.example' -addext basicConstraints=CA:FALSE 2>/dev/null
cat >compose.yaml <<'END'
services:
  web:
    image: localhost/nginx:${VERSION}
    deploy: {replicas: 6}
    x-skep-https: {host: [shop.example, "${ALIAS:-www}.shop.example"], port: 80}
END
printf 'name = "prod"\ndriver = "ssh"\nknown-hosts = "known_hosts"\n' >skep.prod.toml
for host in $HOSTS; do
    printf '[[node]]\nname = "web%s"\nhost = "ann@%s"\nkey = "%s"\nrole = "manager"\n' "${host##*.}" "$host" "$HOST_KEY"
done >>skep.prod.toml
skep file pin >&2
skep up >&2
skep image load "$images/nginx-1.22.tar" "$images/nginx-1.26.tar" "$images/caddy-2.tar" >&2
cat >>skep.prod.toml <<'END'
[stack.shop]
compose = ["compose.yaml"]
[proxy]
image = "localhost/caddy:2"
acme-server = "https://localhost:1/unused"
certificates = [{certificate = "shop.pem", key = "shop.key"}]
END
deploy 1.22

for run in $(seq "$runs"); do
    time_up first "$SKEP_HOME"
    time_up empty "$PWD/store-$run"
done

# The firewall stays on for the remaining figures.
printf '[network]\nfirewall = false\n' >>skep.prod.toml
deploy 1.22
time_plans open
sed -i 's/^firewall = false/firewall = true/' skep.prod.toml
deploy 1.22
time_plans closed

skep service probe shop_web --watch --rate 50 --format json >probe.json &
deploy 1.26
# It fails if a request is lost, which is a figure here.
wait $! || :
echo "update $(tr -d '\n' <probe.json)"

skep service probe shop_web --watch --duration 90s --rate 50 --format json >probe.json &
for alias in a b c d e f g h; do ALIAS=$alias deploy 1.26; done
# It prints its result at its end, and must have seen all changes.
[ ! -s probe.json ]
wait $! || :
echo "routes $(tr -d '\n' <probe.json)"

sh "$(dirname "$0")/releases.sh" "$images" "$runs"
