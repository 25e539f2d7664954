#!/bin/bash
# The host's engine from outside, as Docker Desktop's is from a Mac: another kernel, and no route to its networks.
# shellcheck source=xtask/src/lab/lib.sh
. "$(dirname "$0")/lib.sh"

home=$(mktemp -d)
# ssh reads the last -F, so logins to machines keep their own.
printf '#!/bin/sh\nexec %s -F "%s" "$@"\n' "$(command -v ssh)" "$SSH_CONFIG" >"$home/ssh"
chmod +x "$home/ssh"
export PATH=$home:$LAB:$PATH SKEP_HOME=$home/store DOCKER_HOST=ssh://lab
trap 'skep down --yes; rm -r "$home"' EXIT

run skep os import "$LAB"/skep-guest-container-*.tar.zst
expect 'driver container' skep up --workers 1 --publish 29000:8080
# Another store knows the guest system only as an image of the engine.
expect "$(skep os ls -q | cut -c 1-12)" skep --home "$home/other" os ls
run skep image load "$LAB/nginx-1.26.tar"
run skep service create --name nginx --no-healthcheck -p 8080:80 localhost/nginx:1.26
expect_nginx http://127.0.0.1:29000/
run skep service probe nginx
eval "$(skep env worker1)"
expect 'Name: worker1' docker info
run skep stop
run skep start
expect_nginx http://127.0.0.1:29000/
