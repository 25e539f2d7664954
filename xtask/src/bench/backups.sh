#!/bin/sh
# The steps of `cargo xtask bench --only backups`. Usage: backups.sh DIRECTORY IMAGES RUNS
# The target is a directory of the only node, so its growth is what a backup sends.
set -eu
mkdir -p "$1"
cd "$1"
VOLUME=/var/lib/docker/volumes/app_data/_data
TARGETS=/var/lib/docker/targets

skep() { "$SKEP" "$@"; }
on_node() { echo "$*" | skep ssh manager1 sudo sh -eu; }
read_clock() { date +%s%3N; }

# Replaces the files with the numbers $1 to $2. Each has 1 MB.
write_files() { on_node "for n in \$(seq $1 $2); do head -c 1M /dev/urandom >$VOLUME/\$n; done; sync"; }

restic() {
  on_node "docker run --rm --hostname bench -e RESTIC_PASSWORD=bench -v app_data:/data:ro -v $TARGETS:/targets" \
    "localhost/restic:0.18 restic -q -r /targets/hand --cache-dir /targets/cache $*"
}

# Prints the line `$1 MILLISECONDS`.
time_command() {
  name=$1 begun=$(read_clock)
  shift
  "$@" >&2
  echo "$name $(($(read_clock) - begun))"
}

# Prints the line `$1 KILOBYTES`, with the highest sum of the private memory of the node's shells, docker CLIs, restics
# and node programs.
sample_memory() {
  on_node 'touch /tmp/sampling'
  on_node "while [ -e /tmp/sampling ]; do
    cat /proc/[0-9]*/status 2>/dev/null | awk '/^Name/ { counts = \$2 ~ /^(sh|docker|restic|skep-node)\$/ }
      /^RssAnon/ && counts { sum += \$2 } END { print \"$1\", sum }'
    sleep 0.1
  done" | sort -n -k 2 | tail -n 1 &
  shift
  "$@" >&2
  on_node 'rm /tmp/sampling'
  wait
}

measure_target() { on_node "du -sk $TARGETS/skep" | cut -f 1; }

# Prints the line `$1 MILLISECONDS` for the first pause after the time $since.
read_pause() {
  on_node "docker events --since $since --until 0s --filter event=pause --filter event=unpause --format '{{.TimeNano}}'" |
    awk -v name="$1" 'NR == 1 { begun = $1 } NR == 2 { print name, int(($1 - begun) / 1000000) }'
}

echo bench >password
cat >compose.yaml <<EOT
services:
  writer: {image: "localhost/docker:cli", init: true, command: sleep 1d, volumes: ["data:/data"]}
volumes: {data: {}}
EOT
cat >skep.toml <<EOT
name = "bench"
driver = "container"
node = [{name = "manager1", role = "manager"}]
images = ["$2/docker-cli.tar", "$2/restic-0.18.tar"]
stack.app.compose = ["compose.yaml"]
[backup]
target = "$TARGETS/skep"
password-file = "password"
image = "localhost/restic:0.18"
schedule = "0 0 29 2 *"
keep.last = 1000
EOT
skep up >&2
on_node "mkdir -p $TARGETS/skep"
restic init >&2
skep backup now >&2

for megabytes in 100 1000; do
  write_files 1 $megabytes
  sample_memory "memory-$megabytes" skep backup now
  sample_memory "hand-memory-$megabytes" restic backup /data
done

for _ in $(seq "$3"); do
  write_files 1 10
  before=$(measure_target) since=$(date +%s)
  time_command time skep backup now
  echo "sent $(($(measure_target) - before))"
  read_pause pause
  time_command hand-time restic backup /data
done

# The health check asks a server in its container 1,000 times, so the seconds are the milliseconds of one check.
# That leaves out the time of `docker exec`.
on_node "docker run --rm --volume /var/lib/skep-health/1:/check:ro localhost/docker:cli sh -ec '
  httpd -h /etc; /check/start SHELL=sh shop.example 80 /passwd 2xx
  read -r begun _ </proc/uptime
  for _ in \$(seq 1000); do /check/start SHELL=sh shop.example 80 /passwd 2xx; done
  read -r ended _ </proc/uptime
  echo \$begun \$ended'" | awk '{ print "check", $2 - $1 }'
on_node "cat /proc/\$(docker inspect -f '{{.State.Pid}}' \$(docker ps -q -f name=skep-scheduler))/status" |
  awk '/^VmHWM/ { print "scheduler", $2 }'

# The worst case is a database in one file, which changes until the pause.
on_node "cd $VOLUME; cat [0-9]* >all; rm [0-9]*"
on_node "docker exec --detach \$(docker ps -q -f name=app_writer) sh -c 'while sleep 0.1; do date >>/data/all; done'"
for _ in $(seq "$3"); do
  since=$(date +%s)
  skep backup now >&2
  read_pause file-pause
done
skep down --yes >&2
