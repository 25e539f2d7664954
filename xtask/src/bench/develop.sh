#!/bin/sh
# The steps of `cargo xtask bench --only develop`. Usage: develop.sh DIRECTORY FUNCTION [ARGUMENTS]
set -eu
cd "$1"
shift

IMAGE=localhost/skep-bench-web
MACHINES='manager1 worker1 worker2 worker3'
SITE_PORT=18080
VOLUMES=/var/lib/docker/volumes

skep() { "$SKEP" "$@"; }

await() { until "$@" >/dev/null 2>&1; do sleep 0.02; done; }

# Arguments: the archive of an image with nginx, and megabytes.
create_application() {
    tar -xOf "$1" "$(tar -xOf "$1" manifest.json | sed -E 's/.*"Layers": ?\["([^"]*)".*/\1/')" >base.tar
    head -c "$2"M /dev/urandom >filler
    tar -rf base.tar filler
    docker import --change 'LABEL skep-bench=develop' base.tar $IMAGE:base
    rm base.tar filler
    mkdir -p web/site
    date +%s%N >web/site/version
    echo 'daemon off; user root; events {} http { server { root /site; } }' >web/nginx.conf
    cat >web/Dockerfile <<END
FROM $IMAGE:base
CMD ["/usr/sbin/nginx", "-c", "/nginx.conf"]
COPY . /
END
    cat >compose.yaml <<END
services:
  web:
    image: $IMAGE
    build: web
    ports: [{target: 80, published: 8080, mode: host}]
    deploy: {mode: global, update_config: {parallelism: 0}}
    develop: {watch: [{action: sync, path: web/site, target: /site}]}
END
    cat >skep.toml <<END
name = "$SKEP_CLUSTER"
driver = "container"
node = [{ name = "manager", role = "manager", count = 1 }, { name = "worker", count = 3 }]
stack.app = { compose = ["compose.yaml"], build = true }
END
    skep up
    for machine in $MACHINES; do skep machine ip "$machine"; done >addresses
}

remove_application() {
    stop_watch
    remove_compose_site
    skep down
    docker image prune --all --force --filter label=skep-bench=develop
}

is_served() {
    while read -r address; do
        curl --silent --noproxy '*' --max-time 1 "$address:8080/version" | cmp - web/site/version || return
    done <addresses
}

is_settled() {
    [ ! -e deploying ] && inspected=$(skep service inspect app_web) && ! echo "$inspected" | grep '"updating"'
}

await_updates() { await is_settled; }

build() { docker build --quiet --tag $IMAGE web; }

change_nothing() { skep up; }

# Returns when the new code answers. `skep up` then still watches the new tasks.
change() {
    date +%s%N | tee deploying >web/site/version
    setsid sh -c "'$SKEP' up; rm deploying" >up.log 2>&1 &
    await is_served
}

change_by_hand() {
    date +%s%N >web/site/version
    build
    for machine in $MACHINES; do docker save $IMAGE | skep ssh "$machine" docker load & done
    wait
    skep ssh manager1 docker service update --detach --force --no-resolve-image --image $IMAGE app_web
    await is_served
}

start_watch() {
    rm -f watch.log
    setsid "$SKEP" up --watch >watch.log 2>&1 &
    echo $! >watch.pid
    await grep Watching watch.log
}

has_ended() { ! ps -o stat= -p "$1" | grep -qv Z; }

stop_watch() {
    if [ -e watch.pid ] && kill "$(cat watch.pid)"; then await has_ended "$(cat watch.pid)"; fi
    rm -f watch.pid
}

sync_file() {
    date +%s%N >web/site/version
    await is_served
}

# One Compose file for both programs: a service that is rebuilt, behind a proxy. The kernel needs no IPVS for it.
create_site() {
    mkdir -p proxy
    cat >proxy/nginx.conf <<'END'
daemon off; user root; events {}
http { server { resolver 127.0.0.11 valid=1s; set $site site; location / { proxy_pass http://$site; proxy_connect_timeout 100ms; } } }
END
    cp web/Dockerfile proxy
    cat >compose.yaml <<END
services:
  site:
    build: web
    deploy: {endpoint_mode: dnsrr}
    develop: {watch: [{action: rebuild, path: web}]}
  proxy:
    build: proxy
    ports: [{target: 80, published: $SITE_PORT, mode: host}]
    deploy: {endpoint_mode: dnsrr, placement: {constraints: [node.role == manager]}}
END
    skep up
}

compose() { docker compose --project-name skep-bench "$@"; }

watch_site_with_skep() {
    start_watch
    head -n 1 addresses >site
}

watch_site_with_compose() {
    compose up --build --detach
    setsid docker compose --project-name skep-bench watch --no-up >watch.log 2>&1 &
    echo $! >watch.pid
    await grep 'Watch enabled' watch.log
    echo 127.0.0.1 >site
}

remove_compose_site() { [ ! -e proxy ] || compose down --rmi local; }

is_site_served() {
    curl --silent --noproxy '*' --max-time 1 "$(cat site):$SITE_PORT/version" | cmp - web/site/version
}

change_site() {
    date +%s%N >web/site/version
    await is_site_served
}

# A person edits again after seconds, when the old task has ended. The monitor window is still open then.
await_site_of_skep() { await has_one_version; }

# Compose has stopped the old container before the new one answers.
await_site_of_compose() { await is_site_served; }

has_one_version() { [ "$(skep service ps --format '{{.CurrentState}}' app_site | grep -c Running)" = 1 ]; }

create_volume() {
    skep ssh worker1 "docker volume create data && sudo dd if=/dev/urandom of=$VOLUMES/data/_data/file bs=1M count=1000"
}

copy_volume() { skep volume copy worker1:data "worker2:copy$$"; }

copy_volume_by_hand() {
    skep ssh worker1 "sudo tar -C $VOLUMES/data/_data -c ." |
        skep ssh worker2 "docker volume create copy$$ && sudo tar -C $VOLUMES/copy$$/_data -x && sudo sync -f /var/lib/docker"
}

"$@"
