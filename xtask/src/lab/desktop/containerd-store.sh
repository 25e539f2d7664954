#!/bin/bash
# An engine that stores its images in containerd.
# shellcheck source=xtask/src/lab/lib.sh
. "$(dirname "$0")/lib.sh"

echo '{"features": {"containerd-snapshotter": true}}' | sudo tee /etc/docker/daemon.json
run sudo systemctl restart docker
expect io.containerd.snapshotter docker info
run docker load -i "$LAB/nginx-1.26.tar"
run skep up --workers 0
run skep image load localhost/nginx:1.26
run skep service create --name nginx --no-healthcheck -p 8080:80 localhost/nginx:1.26
expect_nginx "http://$(skep machine ip manager1):8080/"
run skep down --yes
sudo rm /etc/docker/daemon.json
run sudo systemctl restart docker
