# shellcheck shell=dash
# Takes one backup of the swarm. It runs on a manager, as a scheduled job.
# shellcheck source=/dev/null
. /skep/records.sh

NODE_SERVICE=skep-backup-node
RECORDS=$WORK/records
STARTED=$(date +%s)
SWARM=$(docker info --format '{{.Swarm.Cluster.ID}}')
COORDINATOR=$NODE

# Usage: inspect_container_spec SERVICE TEMPLATE
inspect_container_spec() { docker service inspect --format "{{with .Spec.TaskTemplate.ContainerSpec}}$2{{end}}" "$1"; }
DOCKER_IMAGE=$(inspect_container_spec skep-backup_job '{{.Image}}')
RESTIC_IMAGE=$(inspect_container_spec skep-backup_restic '{{.Image}}')
VARIABLES='TARGET MAX_PAUSE STARTED COORDINATOR DOCKER_IMAGE RESTIC_IMAGE STATE_SNAPSHOT IMAGES SAVED_IMAGES HAS_BINDS MOUNTS SKIPPED_DUMPS'
export STARTED COORDINATOR DOCKER_IMAGE RESTIC_IMAGE STATE_SNAPSHOT IMAGES SAVED_IMAGES HAS_BINDS MOUNTS SKIPPED_DUMPS

has_errors() { grep -q '^{"error"' "$RECORDS"; }

# Usage: inspect_all KIND TEMPLATE
inspect_all() {
  # A temporary service can be removed between the two requests.
  for _ in 1 2 3; do
    docker "$1" ls --quiet | xargs docker "$1" inspect --format "$2" >"$WORK/inspected" || continue
    sort -u "$WORK/inspected"
    return
  done
  return 1
}

list_pins() {
  # shellcheck disable=SC2016
  inspect_all node '{{range $key, $value := .Spec.Labels}}{{println $.ID $key $value}}{{end}}' | awk '$2 ~ /^skep\.volume\./'
}

# Writes skep's snapshots to $WORK/snapshots: one in each line, the oldest first.
read_snapshots() { run_restic list_snapshots | sed 's/},{"time"/}\n{"time"/g' >"$WORK/snapshots"; }

# Creates the repository if there is none, and refuses that of another swarm.
open_repository() {
  local status=0 takes_over='' owner mark
  if docker config rm skep-backup-take-over >/dev/null 2>&1; then takes_over=yes; fi
  mark=$(docker config ls --format '{{if eq .Name "skep-copy"}}{{.ID}}{{end}}' | xargs)
  [ -z "$mark" ] || [ -n "$takes_over" ] || fail "this swarm is a copy: use --take-over if it should write to $TARGET"
  read_snapshots 2>"$WORK/unread" || status=$?
  if [ $status = 10 ]; then
    if [ -z "$takes_over" ] && grep -q '"snapshot"' "$WORK/earlier"; then
      fail "the earlier backups are not at $TARGET; use --take-over to start anew"
    fi
    say "creating the repository"
    run_restic restic init >/dev/null
  elif [ $status != 0 ]; then
    fail "$(cat "$WORK/unread")"
  fi
  owner=$(sed -n 's/.*"swarm=\([^"]*\)".*/\1/p' "$WORK/snapshots" | tail -n 1)
  if [ -z "$takes_over" ] && [ "${owner:-$SWARM}" != "$SWARM" ]; then
    fail "$TARGET has the backups of another swarm: restore them, or use --take-over to continue them with this swarm's data"
  fi
  # This only removes the locks that no process has renewed for 30 minutes.
  run_restic restic unlock
  # The state that is saved next must not have the mark.
  [ -z "$mark" ] || docker config rm "$mark" >/dev/null
}

save_state() {
  local root kind
  say "saving the swarm's state"
  root=$(docker info --format '{{.DockerRootDir}}')
  # Only the index gets these records, because the others reach logs and the report.
  if [ "$(docker info --format '{{.Swarm.Cluster.Spec.EncryptionConfig.AutoLockManagers}}')" != false ]; then
    docker swarm unlock-key --quiet | sed 's/.*/{"unlock_key":"&"}/' >"$WORK/objects"
  fi
  inspect_all node '{"node":{"id":"{{.ID}}","name":{{json .Description.Hostname}},"role":"{{.Spec.Role}}"} }' >>"$WORK/objects"
  for kind in service secret config; do docker $kind ls --format "{\"object\":[\"$kind\",{{json .Name}}]}"; done >>"$WORK/objects"
  # shellcheck disable=SC2016
  inspect_all service '{{range .Spec.TaskTemplate.ContainerSpec.Mounts}}{{println $.Spec.Name .Type .ReadOnly .Source}}{{end}}' >"$WORK/mounts"
  MOUNTS=$(awk '$2 == "volume" && $4 ~ /^[^{]+$/ { print $1, $4, ($3 == "true" ? "ro" : "rw") }' "$WORK/mounts")
  # After a restore, the tasks of these services may end before they have loaded a dump.
  inspect_all service '{{with .Spec}}{{.Name}} {{json .Mode}} {{json .TaskTemplate.RestartPolicy}}{{end}}' |
    awk '/Job":|"Condition":"none"/ { print $1 }' >"$WORK/unrestarted"
  # A service has the digest of its image if a registry has that image.
  IMAGES=$(inspect_all service '{{.Spec.TaskTemplate.ContainerSpec.Image}}' | sed /@/d)
  HAS_BINDS=$(awk '$4 ~ /^\/var\/lib\/skep-binds\// { print "yes"; exit }' "$WORK/mounts")
  STATE_SNAPSHOT=$(run_restic "--volume=$root/swarm:/swarm:ro" pack_state | save_input swarm.tar.gz)
  docker info --format "{\"state\":{\"engine\":{{json .ServerVersion}},\"snapshot\":\"$STATE_SNAPSHOT\"} }"
}

# Prints `IMAGE-ID SNAPSHOT` for the images that the repository has.
list_saved_images() {
  local id snapshot pattern='s/^{"image".*"id":"\(.*\)","snapshot":"\(.*\)".*/\1 \2/p'
  sed -n "$pattern" "$RECORDS"
  sed -n "$pattern" "$WORK/earlier" | while read -r id snapshot; do
    if grep -q "\"id\":\"$snapshot\"" "$WORK/snapshots"; then echo "$id $snapshot"; fi
  done
}

remove_node_service() { docker service rm $NODE_SERVICE >/dev/null 2>&1 || true; }

# Runs node.sh on another node, as a temporary service.
run_on_node() {
  local files name task deadline=$(($(date +%s) + 600))
  files=$(inspect_container_spec skep-backup_job '{{range .Secrets}} --secret source={{.SecretName}},target={{.File.Name}}{{end
    }}{{range .Configs}} --config source={{.ConfigName}},target={{.File.Name}}{{end}}')
  # shellcheck disable=SC2046,SC2086
  docker service create --detach --quiet --name $NODE_SERVICE --no-resolve-image --constraint "node.id==$1" \
    --label skep.run-of=skep-backup_job --restart-condition none --init --user 0 --log-driver local \
    $files $(for name in $VARIABLES; do echo --env "$name"; done) \
    --mount type=bind,source=/var/run/docker.sock,target=/var/run/docker.sock --entrypoint sh "$DOCKER_IMAGE" /skep/node.sh >/dev/null
  # The node's progress appears at once. Its records are read at the end, because the log of a running task can lose lines.
  docker service logs --follow --raw $NODE_SERVICE >/dev/null 2>&3 &
  trap 'kill $! 2>/dev/null || true' EXIT
  while sleep 0.5; do
    task=$(docker service ps --no-trunc --format '{{.DesiredState}} {{.CurrentState}}: {{.Error}}' $NODE_SERVICE 2>&1) || task="Unknown $task"
    case $task in
    *" Complete "*) break ;;
    "Running Running "*) deadline=$(($(date +%s) + 60)) ;;
    "Shutdown Running "*) fail "the node has gone down, or was drained" ;;
    Shutdown*) fail "its task has ended: ${task#*: }" ;;
    *) [ "$(date +%s)" -lt $deadline ] || fail "its task does not run: ${task#* }" ;;
    esac
  done
  kill $! 2>/dev/null || true
  # Without --follow, Swarm calls a node unavailable if the manager that it used before has died (moby/moby#35011).
  : >"$WORK/log"
  timeout 60 docker service logs --follow --raw $NODE_SERVICE >>"$WORK/log" &
  while kill -0 $! 2>/dev/null && ! grep -q '^{"finished"' "$WORK/log"; do sleep 0.1; done
  cat "$WORK/log"
}

# Usage: save_node ID STATE AVAILABILITY
save_node() {
  # A drained node runs no task, so only a pin says that a service needs its data.
  if [ "$3" = drain ] && ! grep -q "^$1 " "$WORK/pins"; then return; fi
  [ "$2" = ready ] || fail "the node is $2"
  [ "$3" = active ] || fail "the node accepts no tasks, because its availability is $3"
  SAVED_IMAGES=$(list_saved_images | sort -u)
  SKIPPED_DUMPS=$(sed -n '/^{"dump"/p' "$RECORDS" | read_field service | cat "$WORK/unrestarted" - | xargs)
  if [ "$1" = "$(docker info --format '{{.Swarm.NodeID}}')" ]; then sh /skep/node.sh 2>&3; else run_on_node "$1"; fi >"$WORK/node"
  grep -q '^{"finished"' "$WORK/node" || fail "its report is incomplete"
  sed '/^{"finished"/d' "$WORK/node"
}

# A restore would start a service without its data if the saved state had its pin on another node.
check_pins() {
  [ "$(list_pins)" = "$(cat "$WORK/pins")" ] || fail "a volume has moved during the backup"
  if grep -q ' moving$' "$WORK/pins"; then fail "the move of a volume is unfinished"; fi
}

# A restore of the whole swarm takes the newest complete backup, so that must have the data for which a service waits.
check_volumes() {
  local service volume
  # shellcheck disable=SC2016
  inspect_all service '{{$name := .Spec.Name}}{{with .Spec.TaskTemplate.Placement}}{{range .Constraints}}{{println $name .}}{{end}}{{end}}' \
    >"$WORK/constraints"
  echo "$MOUNTS" | while read -r service volume _; do
    if [ -z "$volume" ] || has_record "$volume" "$RECORDS"; then continue; fi
    if grep -Fxq "$service node.labels.skep.volume.$volume==here" "$WORK/constraints" &&
      ! grep -Fq " skep.volume.$volume " "$WORK/pins"; then
      fail "$service waits for volume $volume, which no node has: restore that volume"
    fi
    if has_record "$volume" "$WORK/earlier" && ! grep -Fxq "$service" "$WORK/unrestarted"; then
      fail "volume $volume of $service has disappeared: restore it, or start the service with an empty one"
    fi
  done
}

# Usage: has_record VOLUME FILE
has_record() { sed -En '/^\{"(volume|omitted)"/p' "$2" | grep -F "\"name\":\"$1\"" >/dev/null; }

# The index is the last snapshot of a backup, and its tags name the others. Without it, they do not count.
save_index() {
  local tags
  tags=$(sed 's/,"labels":.*//' "$RECORDS" | read_field snapshot | sort -u | sed 's/^/,part=/' | tr -d '\n')
  has_errors || tags=,complete$tags
  cat "$RECORDS" "$WORK/objects" | save_input index.jsonl --tag "index,format=1,time=$STARTED,swarm=$SWARM$tags" >"$WORK/index"
}

# Removes the snapshots that no index names: live copies, the parts of expired backups, and what killed backups have left.
forget_unused() {
  local unused
  read_snapshots
  grep -o '"part=[0-9a-f]*' "$WORK/snapshots" | cut -d = -f 2 | sort -u >"$WORK/used"
  sed '/"tags":\[[^]]*"index"/d' "$WORK/snapshots" | read_field id >"$WORK/parts"
  unused=$(awk 'NR == FNR { used[$1]; next } !($1 in used)' "$WORK/used" "$WORK/parts")
  # shellcheck disable=SC2086
  [ -z "$unused" ] || run_restic restic forget "$@" $unused >/dev/null
}

# Only a complete backup lets older ones expire, and an incomplete one never takes the place of a complete one.
# shellcheck disable=SC2086
remove_expired() {
  if has_errors; then
    forget_unused
    return
  fi
  say "removing expired backups"
  if sed '/"complete"/d' "$WORK/snapshots" | grep '"swarm=' >/dev/null; then
    run_restic restic forget --group-by '' --tag skep,index --keep-tag complete $KEEP >/dev/null
  fi
  run_restic restic forget --group-by '' --tag skep,index,complete $KEEP >/dev/null
  forget_unused --prune
}

take_backup() {
  local held name id state availability
  held=$(docker node ls --quiet --filter node.label=skep.schedules)
  [ -z "$held" ] || fail "a node has the label skep.schedules: this swarm is a copy, or its restore is unfinished"
  remove_node_service
  open_repository
  list_pins >"$WORK/pins"
  save_state
  inspect_all node '{{.Description.Hostname}} {{.ID}} {{.Status.State}} {{.Spec.Availability}}' >"$WORK/nodes"
  while read -r name id state availability; do
    attempt "back up $name" save_node "$id" "$state" "$availability" </dev/null
    remove_node_service
  done <"$WORK/nodes"
  attempt "place the volumes" check_pins
  has_errors || attempt "save all volumes" check_volumes
  save_index
  printf '{"index":{"snapshot":"%s"}}\n' "$(cat "$WORK/index")"
  attempt "remove expired backups" remove_expired
  has_errors || [ -z "$HEARTBEAT" ] || attempt "call the heartbeat URL" wget -q -T 30 -O /dev/null "$HEARTBEAT"
}

# Prints the report of this run. After an error, the report keeps the earlier records of what this run has not saved.
write_report() {
  printf '{"run":{"task":"%s","target":%s,"time":%s}}\n' "$RUN_ID" "$(quote "$TARGET")" "$STARTED"
  {
    if grep -q '^{"index"' "$RECORDS"; then cat "$RECORDS"; else sed -n '/^{"error"/p' "$RECORDS"; fi
    if has_errors; then sed -En '/^\{"(volume|image|succeeded)"/p' "$WORK/earlier"; else echo "{\"succeeded\":$STARTED}"; fi
  } | awk -F ',"time"' '!seen[$1]++'
}

# The report of the last run is a config, so that the status of the backups needs neither the target nor its password.
reports=$(docker config ls --filter label=skep.backup.report --format '{{.Name}}' | sort)
echo "$reports" | tail -n 1 | xargs -r docker config inspect --format '{{printf "%s" .Spec.Data}}' >"$WORK/earlier"
grep -Fq "\"target\":$(quote "$TARGET")," "$WORK/earlier" || : >"$WORK/earlier"
attempt "take a backup" take_backup >>"$RECORDS"
write_report | docker config create --label skep.backup.report --label com.docker.stack.namespace=skep-backup \
  "skep-backup-report.$STARTED.$RUN_ID" - >/dev/null
echo "$reports" | xargs -r docker config rm >/dev/null
if has_errors; then exit 1; fi
say "the backup is complete"
