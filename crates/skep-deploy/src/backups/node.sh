# shellcheck shell=dash
# Saves what one node has, and prints its records. job.sh sets the variables.
# shellcheck source=/dev/null
. /skep/records.sh
# shellcheck source=/dev/null
. /skep/volumes.sh

BINDS=/var/lib/skep-binds

# An image has one snapshot, which all nodes and all backups share.
save_image() {
  local found snapshot
  found=$(docker image inspect --format '{{.ID}} {{.Architecture}}' "$1" 2>&1) ||
    case $found in *"No such image"*) return 0 ;; *) fail "$found" ;; esac
  snapshot=$(awk -v id="${found% *}" '$1 == id { print $2; exit }' "$WORK/images")
  if [ -z "$snapshot" ]; then
    say "saving image $1"
    snapshot=$(docker save "${found% *}" | save_input image.tar)
    echo "${found% *} $snapshot" >>"$WORK/images"
  fi
  printf '{"image":{"name":"%s","architecture":"%s","id":"%s","snapshot":"%s"}}\n' "$1" "${found#* }" "${found% *}" "$snapshot"
}

# Saves the files that `copy-binds` has uploaded.
save_binds() {
  local snapshot
  snapshot=$(run_restic "--volume=$BINDS:/binds:ro" restic backup --json --tag skep --host "$NODE" /binds | read_snapshot_id)
  printf '{"binds":{"snapshot":"%s"}}\n' "$snapshot"
}

save_node() {
  local image
  # A killed backup can have left its restic running. That container may be gone before the request to stop it.
  docker ps --quiet --filter label=skep.backup.restic | xargs -r docker stop >/dev/null 2>&1 || true
  if [ "$NODE" != "$COORDINATOR" ]; then
    run_restic list_snapshots >"$WORK/snapshots"
    grep -q "$STATE_SNAPSHOT" "$WORK/snapshots" || fail "$TARGET is another repository than on $COORDINATOR"
  fi
  save_volumes
  echo "$SAVED_IMAGES" >"$WORK/images"
  for image in $IMAGES; do attempt "save image $image on $NODE" save_image "$image"; done
  [ -z "$HAS_BINDS" ] || save_binds
}

attempt "back up $NODE" save_node
printf '{"finished":"%s"}\n' "$NODE"
