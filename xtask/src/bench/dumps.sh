#!/bin/sh
# The steps of `cargo xtask bench --only dumps`. Usage: dumps.sh DIRECTORY IMAGES RUNS
# The peer is an administrator with restic and docker on the only node, who saves the same files and the same dump.
set -eu
mkdir -p "$1"
cd "$1"
TARGETS=/var/lib/docker/targets
RESTIC="docker run --rm -i --hostname bench -e RESTIC_PASSWORD=bench -v app_data:/data -v $TARGETS:/targets"
RESTIC="$RESTIC localhost/restic:0.18 restic -q -r /targets/hand --cache-dir /targets/cache"
# shellcheck disable=SC2016 # The node's shell finds the container.
IN_DATABASE='docker exec -i $(docker ps -q -f name=app_db)'
LOAD='sed "1,/^.connect/{/ ROLE .*postgres;/d}" | psql -q -U postgres -v ON_ERROR_STOP=1'

skep() { "$SKEP" "$@"; }
on_node() { skep ssh manager1 "$*" </dev/null; }
run_query() { skep service exec db psql -U postgres -At -c "$1"; }

# Prints the line `$1-$rows MILLISECONDS`, and fails unless the table has all its rows afterwards.
time_command() {
  name=$1 begun=$(date +%s%3N)
  shift
  "$@" >&2
  echo "$name-$rows $(($(date +%s%3N) - begun))"
  [ "$(run_query 'SELECT count(*) FROM orders')" = "$rows" ]
}

# As time_command, after an accident.
time_restore() {
  run_query 'DROP TABLE orders' >&2
  time_command "$@"
}

back_up_by_hand() {
  on_node "$IN_DATABASE pg_dumpall -U postgres --clean --if-exists | $RESTIC backup --stdin --tag dump && $RESTIC backup /data --tag files"
}

# Empties the volume while the service is stopped, and then runs the command $1.
replace_by_hand() {
  on_node "docker service update -d --replicas 0 app_db && docker wait \$(docker ps -q -f name=app_db) &&" \
    "sudo find /var/lib/docker/volumes/app_data/_data -mindepth 1 -delete && $1 && docker service scale app_db=1"
}

load_by_hand() {
  replace_by_hand true
  on_node "$RESTIC dump --tag dump latest /stdin | $IN_DATABASE sh -c '$LOAD'"
}

echo bench >password
cat >compose.yaml <<EOT
services:
  db:
    image: localhost/postgres:17
    environment: {POSTGRES_PASSWORD_FILE: /etc/group}
    volumes: ["data:/var/lib/postgresql/data"]
    healthcheck: {test: pg_isready -h 127.0.0.1, interval: 1s, start_period: 2m}
    x-skep-backup:
      dump: pg_dumpall -U postgres --clean --if-exists
      restore: $LOAD
volumes: {data: {}}
EOT
cat >skep.toml <<EOT
name = "bench"
driver = "container"
node = [{name = "manager1", role = "manager"}]
images = ["$2/docker-cli.tar", "$2/restic-0.18.tar", "$2/postgres-17.tar"]
stack.app.compose = ["compose.yaml"]
[backup]
target = "$TARGETS/skep"
password-file = "password"
image = "localhost/restic:0.18"
schedule = "0 0 29 2 *"
EOT
skep up >&2
on_node "sudo mkdir -p $TARGETS/skep && $RESTIC init" >&2
run_query 'CREATE TABLE orders (id serial PRIMARY KEY, note text)' >&2

for rows in 1000 2000000; do
  run_query "INSERT INTO orders (note) SELECT repeat(md5(random()::text), 3) FROM generate_series((SELECT count(*) + 1 FROM orders), $rows)" >&2
  for _ in $(seq "$3"); do
    # One row in a hundred changes.
    run_query 'UPDATE orders SET note = reverse(note) WHERE id % 100 = 0; CHECKPOINT' >&2
    time_command backup skep backup now
    time_command hand-backup back_up_by_hand
    time_restore files skep backup restore --volume data --yes
    time_restore hand-files replace_by_hand "$RESTIC restore --tag files latest:/data --target /data"
    time_restore dump skep backup restore --volume data --dump --yes
    time_restore hand-dump load_by_hand
  done
done
skep down --yes >&2
