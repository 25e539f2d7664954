#!/bin/sh
# `cargo xtask bench --only distance`, beside three hosts. Usage: distance.sh IMAGES RUNS RELAY
# Prints lines of `NAME NUMBER`.
set -eu
images=$1
runs=$2
relay=$3
sockets=$XDG_RUNTIME_DIR
# No name is looked up outside.
export RES_OPTIONS=attempts:0 PATH="$PWD/bin:$PATH"

skep() { "$SKEP_BIN" --name prod "$@"; }
trap 'docker image prune --all --force --filter "label=skep-bench=$$" >&2' EXIT

# Gives later commands connections of their own, with a round trip of $1 ms and an uplink of $2 Mbit/s to each host.
move_hosts() {
    export DISTANCE="$1 ${2:-}" XDG_RUNTIME_DIR="$sockets/$1${2:+-$2}"
    [ -d "$XDG_RUNTIME_DIR" ] || mkdir -m 700 "$XDG_RUNTIME_DIR"
}

# Prints the milliseconds of a command under the name $1.
time_command() {
    name=$1
    shift
    start=$(date +%s%3N)
    "$@" >&2
    echo "$name $(($(date +%s%3N) - start))"
}

change_line() { date +%s%N >app/index.html && skep up; }

up_from_empty_store() {
    store=$(mktemp -d "$sockets/XXX")
    SKEP_HOME=$PWD/store-${store##*/} XDG_RUNTIME_DIR=$store skep up
}

# Writes a Compose file with $1 services. The built one has three replicas, and the others have one.
write_services() {
    echo 'services:'
    echo '  web: {build: app, init: true, deploy: {replicas: 3}, x-skep-https: {host: shop.example, port: 80}}'
    for number in $(seq 2 "$1"); do echo "  idle$number: {image: 'localhost/ping:latest', init: true, command: sleep 1d}"; done
}

measure_commands() {
    write_services "$1" >compose.yaml
    write_services "$1" | sed -E 's/build: app/image: localhost\/ping:latest/; s/replicas: 3/replicas: 0/; s/, x-skep.*/}/
        s/command: sleep 1d/deploy: {replicas: 0}/' >bare.yaml
    move_hosts 0
    skep up >&2
    docker -H ssh://web1 stack deploy --resolve-image never -c bare.yaml bare >&2
    for distance in 0 30 100; do
        move_hosts $distance
        skep plan >&2
        for _ in $(seq "$runs"); do
            time_command "plan $1 $distance" skep plan --detailed-exitcode
            time_command "unchanged $1 $distance" skep up
            time_command "empty $1 $distance" up_from_empty_store
            time_command "docker $1 $distance" docker -H ssh://web1 stack deploy --resolve-image never -c bare.yaml bare
            time_command "changed $1 $distance" change_line
        done
    done
}

# Creates the image localhost/layer:$1, whose last layer is the file $2.
create_image() {
    printf 'FROM scratch\nLABEL skep-bench=%s\nADD layer.tar /\nCOPY %s /\n' $$ "$2" >app/Layer
    docker build -q -f app/Layer -t "localhost/layer:$1" app >&2
    rm "app/$2"
}

count_received() { ssh web1 cat /sys/class/net/eth0/statistics/rx_bytes; }

pipe_image() {
    for number in 1 2 3; do docker save "$1" | gzip | ssh "web$number" docker load & done
    wait
}

# Sends a new layer of 40 MB with the command $2, and prints its milliseconds and the bytes of one host under the name $1.
measure_upload() {
    # Each run needs a layer that no host has.
    { date +%s%N && tar -c -C / usr/bin 2>/dev/null; } | head -c 40000000 >app/programs
    echo "gzip $(gzip <app/programs | wc -c)"
    create_image new programs
    before=$(count_received)
    kind=$1
    shift
    time_command "$kind-time" "$@" localhost/layer:new
    echo "$kind-bytes $(($(count_received) - before))"
}

# Prints the peak memory of skep in kilobytes, for a layer of $1 MB.
measure_memory() {
    seq "$1" 999999999 | head -c "$1"000000 >app/numbers
    create_image large numbers
    env time --format "memory $1 %M" --output peak "$SKEP_BIN" --name prod image load --machine web1 localhost/layer:large >&2
    cat peak
}

mkdir -p bin app "$HOME/.ssh"
number=0
for host in $HOSTS; do
    number=$((number + 1))
    printf 'Host web%s\n HostName %s\n' $number "$host"
done >"$HOME/.ssh/config"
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

layer=$(tar -xOf "$images/ping-latest.tar" manifest.json | sed -E 's/.*"Layers": ?\["([^"]*)".*/\1/')
tar -xOf "$images/ping-latest.tar" "$layer" >app/layer.tar
printf 'FROM scratch\nLABEL skep-bench=%s\nADD layer.tar /\nCOPY index.html /www/\nCMD exec httpd -f -h /www\n' $$ >app/Dockerfile
echo first >app/index.html
write_services 1 >compose.yaml
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=shop -out shop.pem -keyout shop.key \
    -addext subjectAltName=DNS:shop.example 2>/dev/null
move_hosts 0
skep file init --host web1 --host web2 --host web3 >&2
sed -i "/^name = \"prod\"/a images = ['$images/caddy-2.tar', '$images/ping-latest.tar']" skep.prod.toml
cat >>skep.prod.toml <<'END'
[proxy]
image = "localhost/caddy:2"
acme-server = "https://localhost:1/unused"
certificates = [{certificate = "shop.pem", key = "shop.key"}]
END
skep up >&2
sed -i '/^images = /d' skep.prod.toml
skep ssh web1 docker tag ping localhost/ping && skep ssh web2 docker tag ping localhost/ping
skep ssh web3 docker tag ping localhost/ping

measure_commands 1
move_hosts 30 20
for _ in $(seq "$runs"); do
    measure_upload upload skep image load
    measure_upload pipe pipe_image
done
move_hosts 0
measure_memory 100
measure_memory 1000
measure_commands 30
