#!/bin/sh
# The steps of `cargo xtask bench --only monitoring` for the alerts. Usage: alerts.sh DIRECTORY IMAGES RUNS
# One node has all duties: it judges 300 tasks of 30 services, and requests five sites. Its engine's time counts too.
# shellcheck disable=SC2016 # The node expands the variables.
set -eu
mkdir -p "$1"
cd "$1"

skep() { "$SKEP" "$@"; }
on_node() { echo "$*" | skep ssh manager1 sudo sh -eu; }

# Prints the milliseconds of processor time that the watcher and the engine use in two minutes, with their ended children.
measure_time() {
  on_node 'sum() {
      for pid in $(pidof skep-node dockerd containerd) $(ps -o pid,args | awk "/[c]ontainerd-shim/ { print \$1 }" | grep -Fx "$1"); do
        cat /proc/$pid/stat
      done | awk "{ ticks += \$14 + \$15 + \$16 + \$17 } END { print ticks * 10 }"
    }
    shim=$(cut -d " " -f 4 /proc/$(docker inspect -f {{.State.Pid}} $(docker ps -q -f name=skep-proxy))/stat)
    before=$(sum $shim); sleep 120; echo $(($(sum $shim) - before))'
}

echo 'services:' >compose.yaml
for number in $(seq 30); do
  printf '  s%s:\n    image: ping:latest\n    init: true\n    command: httpd -f\n' "$number"
  # The addresses of 300 tasks would not fit into one network.
  if [ "$number" -le 5 ]; then
    printf '    x-skep-https: {host: s%s.example, port: 80}\n    healthcheck: {disable: true}\n' "$number"
  else
    printf '    networks: [n%s]\n' $((number % 2))
  fi
  echo '    deploy: {replicas: 10, endpoint_mode: dnsrr}'
done >>compose.yaml
echo 'networks: {n0: , n1: }' >>compose.yaml
cat >skep.toml <<END
name = "bench"
driver = "container"
images = ["$2/ping-latest.tar", "$2/caddy-2.tar"]
[[node]]
name = "manager1"
role = "manager"
[stack.app]
compose = ["compose.yaml"]
[proxy]
image = "localhost/caddy:2"
END
skep up --yes --timeout 15m >&2
for _ in $(seq "$3"); do echo "without $(measure_time)"; done
printf '[alerts]\nurl = "http://127.0.0.1:9"\n' >>skep.toml
skep up --yes >&2
for _ in $(seq "$3"); do echo "with $(measure_time)"; done
skep status --check | grep '^alerts .*none is open' >&2
on_node 'awk "/^VmHWM/ { print \"memory\", \$2 }" /proc/$(pidof skep-node)/status'
