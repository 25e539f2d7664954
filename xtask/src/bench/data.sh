#!/bin/sh
# The steps of `cargo xtask bench --only data`. Usage: data.sh DIRECTORY FUNCTION [ARGUMENTS]
set -eu
mkdir -p "$1"
cd "$1"
shift

IMAGE=localhost/nginx:1.26
VOLUMES=/var/lib/docker/volumes

skep() { "$SKEP" "$@"; }
await() { until "$@" >/dev/null 2>&1; do sleep 0.1; done; }

# Argument: the mounts of the service.
write_compose_file() {
    echo "services: {web: {image: '$IMAGE', volumes: [${1-}], deploy: {endpoint_mode: dnsrr}}}" >compose.yaml
}

# Argument: the archive of nginx.
create_cluster() {
    write_compose_file
    cat >skep.toml <<END
name = "$SKEP_CLUSTER"
driver = "container"
images = ["$1"]
node = [{ name = "manager", role = "manager", count = 1 }, { name = "worker", count = 3 }]
stack.app = { compose = ["compose.yaml"] }
END
    skep up
}

mount_directory() {
    skep ssh worker1 'sudo mkdir -p /srv/uploads && cd /srv/uploads && seq 100000 | sudo xargs touch'
    write_compose_file /srv/uploads:/uploads
    skep up
}

# Starts a task as the docker CLI does, with an anonymous volume. Argument: its megabytes.
create_task() {
    name=db$$
    skep ssh manager1 docker service create --quiet --name $name --no-resolve-image --update-monitor 1ms \
        --constraint node.hostname==worker2 --mount dst=/data $IMAGE
    directory=$(skep ssh worker2 "docker inspect -f '{{(index .Mounts 0).Source}}' \$(docker ps -q -f name=$name)")
    skep ssh worker2 "sudo dd if=/dev/urandom of=$directory/file bs=1M count=$1 conv=fsync"
    echo "$name $directory" >task
}

adopt() {
    read -r name _ <task
    skep service restart "$name"
}

adopt_by_hand() {
    read -r name directory <task
    skep ssh worker2 "docker volume create $name.data && sudo cp -a $directory/. $VOLUMES/$name.data/_data && sudo sync -f $VOLUMES"
    skep ssh manager1 docker service update --quiet --no-resolve-image --mount-add "src=$name.data,dst=/data" "$name"
}

# Fails unless the new task has the file.
remove_task() {
    read -r name _ <task
    skep service exec "$name" sh -c 'test -s /data/file'
    skep service rm "$name"
    await skep volume rm "$name.data"
}

"$@"
