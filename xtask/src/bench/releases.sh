#!/bin/sh
# Good and broken releases of a built image, on the cluster of production.sh. Usage: releases.sh IMAGES RUNS
# Prints lines of `NAME VALUE`.
set -eu
images=$1
runs=$2

skep() { "$SKEP_BIN" --name prod "$@"; }
trap 'docker image prune --all --force --filter "label=skep-bench=$$" >&2' EXIT

# Deploys an image whose command is $2, and prints the milliseconds under the name $1. skep must exit with $3.
release() {
    printf 'FROM scratch\nLABEL skep-bench=%s\nADD layer.tar /\nCOPY index.html /www/\nCMD %s\n' $$ "$2" >app/Dockerfile
    start=$(date +%s%3N)
    echo "$start" >app/index.html
    code=0
    skep up --timeout 45s >&2 || code=$?
    echo "$1 $(($(date +%s%3N) - start))"
    [ $code = "$3" ]
}

# As `release` for a version that must be rolled back, and also prints the result of 50 requests a second.
break_site() {
    skep service probe shop_idle --path /index.html --watch --duration "$3" --rate 50 --timeout "${PATIENCE:-5s}" \
        --format json >probe.json &
    release "undo-$1" "$2" 4
    # The probe prints its result at its end, and must have seen the whole release.
    [ ! -s probe.json ]
    wait $! || :
    echo "$1 $(tr -d '\n' <probe.json)"
}

mkdir app
layer=$(tar -xOf "$images/ping-latest.tar" manifest.json | sed -E 's/.*"Layers": ?\["([^"]*)".*/\1/')
tar -xOf "$images/ping-latest.tar" "$layer" >app/layer.tar
cat >compose.yaml <<'END'
services:
  web: {build: app, init: true, x-skep-https: {host: shop.example, port: "${PORT:-80}"}}
END
serve='exec httpd -f -h /www'

release setup "$serve" 0
for _ in $(seq "$runs"); do release good "$serve" 0; done

# A probe ends with the first update of its service, which is before the rollback. The probes therefore follow a service
# that never changes, and request a path of `web`.
echo '  idle: {image: "localhost/nginx:1.26", x-skep-https: {host: shop.example, port: 80, path: /idle}}' >>compose.yaml
release setup "$serve" 0
break_site crash 'exit 3' 35s
break_site loopback "$serve -p 127.0.0.1:80" 45s
break_site port "$serve -p 8000" 70s
break_site status 'exec nc -ll -p 80 -e printf "HTTP/1.0 500 Error\r\n\r\n"' 70s
PORT=8000 break_site route "$serve" 70s

since=$(date +%s)
skep stack rollback >&2
for machine in $(skep machine ls -q); do
    skep ssh "$machine" "sudo docker events --since $since --until 0s --filter event=load"
done >loads
echo "loads $(wc -l <loads)"

# A service with a volume stops first. Its requests wait in the proxy, for up to 30 s.
sed -i 's|init: true|&, volumes: ["data:/data"]|; $a volumes: {data: {}}' compose.yaml
release setup "$serve" 0
PATIENCE=35s
break_site volume-crash 'exit 3' 40s
break_site volume-port "$serve -p 8000" 55s
