# shellcheck shell=dash
# Saves the volumes of one node, each group as at one instant. node.sh includes this file.

# The exit code of a copy during which a writer has started or ended.
DISTURBED=75

# Prints a line for each writable mount of each container: CONTAINER STATE STARTED SERVICE TYPE VOLUME-OR-PATH
list_mounts() {
  local ids
  # shellcheck disable=SC2016
  local format='{{$c := .}}{{range .Mounts}}{{if and .RW .Source}}{{$c.ID}} {{$c.State.Status}} {{$c.State.StartedAt}} {{
    or (index $c.Config.Labels "com.docker.swarm.service.name") $c.Name}} {{.Type}} {{or .Name .Source}}{{println}}{{end}}{{end}}'
  # A container can be removed between the two requests.
  for _ in 1 2 3 4 5; do
    ids=$(docker ps --all --quiet)
    # shellcheck disable=SC2086
    docker container inspect --format "$format" $ids >"$WORK/inspected" 2>"$WORK/uninspected" || continue
    # The proxy replaces its files atomically, and visitors must not wait for it.
    awk 'NF && $4 !~ /^skep-(proxy|backup|scheduler)[_-]/' "$WORK/inspected" | sort
    return
  done
  fail "$(cat "$WORK/uninspected")"
}

# Prints the lines of list_mounts for some volumes.
list_writers() { list_mounts | awk -v names=" $* " 'index(names, " " $6 " ")'; }

record_omitted() { printf '{"omitted":{"node":"%s","name":%s,"reason":"%s"}}\n' "$NODE" "$(quote "$1")" "$2"; }

# Writes the volumes that have data of this node to $WORK/volumes, and records the data that is left out.
select_volumes() {
  local name names kind
  : >"$WORK/volumes"
  names=$(docker volume ls --quiet)
  for name in $names; do
    # These are restic's cache, the data that skep has replaced, and the anonymous volumes of ended tasks.
    if echo "$name" | grep -Eq '^skep-backup-cache$|\.(old|restored)[0-9]*$|^[0-9a-f]{64}$'; then
      grep -q " $name\$" "$WORK/mounts" || continue
    fi
    kind=$(docker volume inspect --format '{{.Driver}}{{if index .Options "device"}} device{{end}}' "$name")
    case $kind in
    local) echo "$name" >>"$WORK/volumes" ;;
    *) record_omitted "$name" "it has another driver, or its options name a device" ;;
    esac
  done
  awk '$4 !~ /^\// && $6 ~ /^\// && $6 !~ /^\/(dev|proc|run|sys|var\/run)(\/|$)/' "$WORK/mounts" | cut -d ' ' -f 6- | sort -u |
    while read -r name; do record_omitted "$name" "it is a directory of the node"; done
}

# Prints a line for each group of volumes. A service that writes to one of them connects all that it mounts. A volume whose
# writers all have a dump is in no group.
group_volumes() {
  { awk '{ print $4, $6 }' "$WORK/mounts" && echo "$MOUNTS"; } | awk -v dumping=" $(cut -d ' ' -f 2 "$WORK/dumps" | xargs) " '
    function root(name) { while (name in parent) name = parent[name]; return name }
    function connect(service, name) { if (root(name) != root("service " service)) parent[root(name)] = root("service " service) }
    NF == 1 { volumes[++count] = $1; known[$1]; next }
    !($2 in known) { next }
    $3 == "ro" { readers[++reads] = $1; sources[reads] = $2; next }
    index(dumping, " " $1 " ") { dumped[$2]; next }
    { copied[$2]; writers[$1]; connect($1, $2) }
    END {
      for (place = 1; place <= reads; place++) if (readers[place] in writers) connect(readers[place], sources[place])
      for (place = 1; place <= count; place++) {
        name = volumes[place]
        if (!(name in dumped) || name in copied) groups[root(name)] = groups[root(name)] " " name
      }
      for (name in groups) print groups[name]
    }' "$WORK/volumes" -
}

# Usage: record_volumes SNAPSHOT SERVICE VOLUME…; SERVICE is the JSON of the service whose dump the snapshot is, or null.
record_volumes() {
  local rest="\"time\":$STARTED,\"snapshot\":\"$1\",\"dump_of\":$2"
  shift 2
  docker volume inspect --format "{\"volume\":{\"node\":\"$NODE\",\"name\":{{json .Name}},$rest,\"labels\":{{json .Labels}} } }" "$@"
}

# Usage: copy_group FUNCTION-OF-RESTIC.SH [OPTION…]; for the volumes in $GROUP.
copy_group() {
  local name
  for name in $GROUP; do set -- "--volume=$name:/volumes/$name:nocopy" "$@"; done
  run_restic "$@" --host "$NODE" >"$WORK/copied"
}

# As copy_group, but only succeeds if no writer has run meanwhile.
copy_still_group() {
  local since before after resumed id status=0
  since=$(date +%s)
  before=$(list_writers "$GROUP") || return
  case $before in *" running "*) return $DISTURBED ;; esac
  copy_group "$@" || status=$?
  after=$(list_writers "$GROUP") || return
  [ "$after" = "$before" ] || return $DISTURBED
  # A backup to a file pauses the same containers, and may have resumed them for a moment.
  resumed=$(docker events --since "$since" --until 0s --filter event=unpause --format '{{.Actor.ID}}') || return
  for id in $resumed; do
    case $before in *"$id"*) return $DISTURBED ;; esac
  done
  return $status
}

# Copies the group while its writers run, until a copy is so quick that little has changed during it.
copy_live_group() {
  local begun
  for _ in 1 2 3; do
    begun=$(date +%s)
    copy_group sync_and_copy_volumes --tag live || [ $? = 3 ] || return
    [ $(($(date +%s) - begun)) -gt $((MAX_PAUSE / 3)) ] || break
  done
}

# Usage: copy_paused_group CONTAINER…
copy_paused_group() {
  local begun watched=0 status=$DISTURBED
  rm -f "$WORK/paused" "$WORK/resume"
  mkfifo "$WORK/paused" "$WORK/resume"
  docker container inspect --format '{{with .State.Health}}{{if eq .Status "healthy"}}{{$.ID}}{{end}}{{end}}' "$@" >>"$WORK/healthy"
  begun=$(date +%s)
  docker run --rm --interactive --user 0 --network none --log-driver none --security-opt label=disable \
    --volume /var/run/docker.sock:/var/run/docker.sock --entrypoint sh "$DOCKER_IMAGE" \
    -c "$(cat /skep/pause.sh)" pause "$MAX_PAUSE" "$@" <"$WORK/resume" >"$WORK/paused" &
  exec 4>"$WORK/resume"
  if read -r _ <"$WORK/paused"; then
    status=0
    copy_still_group copy_volumes 4>&- || status=$?
    (echo >&4) 2>/dev/null
  fi
  exec 4>&-
  wait $! || watched=$?
  # The watchdog itself may have been killed.
  [ $watched = 0 ] || docker unpause "$@" >/dev/null 2>&1
  say "... resumed"
  [ $watched != 0 ] || return $status
  if [ $(($(date +%s) - begun)) -ge "$MAX_PAUSE" ]; then
    fail "the pause has reached its limit of $MAX_PAUSE s: raise \`max-pause\`, or declare a dump"
  fi
  return $DISTURBED
}

copy_at_one_instant() {
  local running
  list_writers "$GROUP" >"$WORK/writers" || return
  if grep -q ' running ' "$WORK/writers"; then
    copy_live_group || return
    list_writers "$GROUP" >"$WORK/writers" || return
  fi
  running=$(awk '$2 == "running" && !seen[$1]++ { print $1 }' "$WORK/writers")
  if [ -z "$running" ]; then
    copy_still_group sync_and_copy_volumes
  else
    say "pausing $(awk '$2 == "running" && !seen[$4]++ { print $4 }' "$WORK/writers" | xargs) for up to $MAX_PAUSE s ..."
    # shellcheck disable=SC2086
    copy_paused_group $running
  fi
}

# Usage: save_group VOLUME…
save_group() {
  local status snapshot
  GROUP=$*
  say "saving $GROUP"
  # A job or a deployment can start a writer at any time.
  for _ in 1 2 3; do
    status=0
    copy_at_one_instant || status=$?
    [ $status = $DISTURBED ] || break
  done
  [ $status != $DISTURBED ] || fail "a writer has started or ended during each of three copies"
  [ $status = 0 ]
  snapshot=$(read_snapshot_id <"$WORK/copied")
  record_volumes "$snapshot" null "$@"
}

# Usage: save_dump CONTAINER SERVICE
save_dump() {
  local command snapshot name
  say "dumping $2"
  command=$(docker container inspect --format '{{index .Config.Labels "skep.backup.dump"}}' "$1")
  # The command may contain a password, which would be in the engine's events as an argument.
  snapshot=$({
    SKEP_COMMAND=$command docker exec --env SKEP_COMMAND "$1" sh -c 'eval "$SKEP_COMMAND"' 2>"$WORK/complaints" ||
      echo "its command has ended with exit code $?$(tail -n 2 "$WORK/complaints" | sed '1s/^/: /')" >"$WORK/$1.failed"
  } | save_input "$2.dump") || [ -e "$WORK/$1.failed" ]
  [ ! -e "$WORK/$1.failed" ] || fail "$(cat "$WORK/$1.failed")"
  printf '{"dump":{"node":"%s","service":"%s","snapshot":"%s"}}\n' "$NODE" "$2" "$snapshot"
  awk -v id="$1" '$1 == id && !seen[$6]++ { print $6 }' "$WORK/mounts" | while read -r name; do
    if grep -Fxq -e "$name" "$WORK/volumes" && ! grep -Eq " $name( |\$)" "$WORK/groups"; then
      record_volumes "$snapshot" "\"$2\"" "$name"
    fi
  done
}

# Runs the health check of a container, as the engine would.
run_health_check() {
  docker container inspect --format '{{with .Config.Healthcheck.Test}}{{if eq (index . 0) "CMD-SHELL"}}{{"sh\x00-c\x00"}}{{end
    }}{{join (slice . 1) "\x00"}}{{end}}' "$1" | head -c -1 | timeout 30 xargs -0 docker exec "$1" >/dev/null 2>&1
}

# The engine reports a container as unhealthy from its pause until its next check, which can be minutes away.
await_health() {
  local state deadline=$(($(date +%s) + 600))
  if run_health_check "$1"; then return; fi
  while state=$(docker container inspect --format '{{.Name}} {{.State.Status}} {{.State.Health.Status}} {{.State.Health.FailingStreak}}' "$1"); do
    case $state in
    *" running healthy "*) return ;;
    *" running "* | *" paused "*) [ "$(date +%s)" -lt $deadline ] || fail "${state%% *} has not passed its health check" ;;
    # A deployment has replaced it.
    *" 0") return ;;
    *) fail "${state%% *} has failed its health check" ;;
    esac
    sleep 0.5
  done
}

save_volumes() {
  local group id service
  : >"$WORK/healthy"
  list_mounts | awk '$2 == "running" || $2 == "paused"' >"$WORK/mounts"
  select_volumes
  docker ps --no-trunc --filter status=running --format '{{if and (.Label "skep.backup.dump") (.Label "skep.backup.restore")
    }}{{.ID}} {{.Label "com.docker.swarm.service.name"}}{{end}}' |
    awk -v skipped=" $SKIPPED_DUMPS " 'NF == 2 && !index(skipped, " " $2 " ") && !seen[$2]++' >"$WORK/dumps"
  group_volumes >"$WORK/groups"
  while read -r id service; do
    attempt "dump $service on $NODE" save_dump "$id" "$service" </dev/null
  done <"$WORK/dumps"
  while read -r group; do
    # shellcheck disable=SC2086
    attempt "save $group on $NODE" save_group $group </dev/null
  done <"$WORK/groups"
  while read -r id; do
    [ -z "$id" ] || attempt "resume a task on $NODE" await_health "$id" </dev/null
  done <"$WORK/healthy"
}
