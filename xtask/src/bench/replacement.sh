#!/bin/sh
# The steps of `cargo xtask bench --only replacement`. Usage: replacement.sh DIRECTORY IMAGES RUNS
# The target is a directory of this host, so it outlasts a machine. The whole restore has no machine to create.
set -eu
mkdir -p "$1/target"
cd "$1"

skep() { "$SKEP" --name bench "$@"; }
read_sum() { skep service exec writer sha256sum /data/file; }

# Prints the line `$1 MILLISECONDS`, and fails unless the command has brought the data back.
time_command() {
  name=$1 begun=$(date +%s%3N)
  shift
  "$@" >&2
  echo "$name $(($(date +%s%3N) - begun))"
  [ "$(read_sum)" = "$sum" ]
}

echo bench >password
cat >compose.yaml <<EOT
services:
  writer:
    image: localhost/docker:cli
    init: true
    command: sleep 1d
    volumes: ["data:/data"]
    deploy: {placement: {constraints: [node.role==worker]}}
volumes: {data: {}}
EOT
cat >skep.toml <<EOT
name = "bench"
driver = "container"
node = [{name = "manager1", role = "manager"}, {name = "worker1", role = "worker"}]
machine.mounts = ["target:/target"]
images = ["$2/docker-cli.tar", "$2/restic-0.18.tar"]
stack.app.compose = ["compose.yaml"]
[backup]
target = "/target"
password-file = "password"
image = "localhost/restic:0.18"
schedule = "0 0 29 2 *"
EOT
skep up >&2
skep service exec writer dd if=/dev/urandom of=/data/file bs=1M count=100
sum=$(read_sum)
skep backup now >&2

for _ in $(seq "$3"); do
  skep machine stop worker1 >&2
  time_command replace skep node replace worker1 --force --yes
  time_command restore skep backup restore --force --take-over --yes
done
# The files belong to root.
skep ssh manager1 'sudo find /target -mindepth 1 -delete'
skep down --yes >&2
