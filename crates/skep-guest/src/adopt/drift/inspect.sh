# shellcheck shell=sh disable=SC2154
# Continues the script of look.rs, whose functions and variable `data` it uses. It changes nothing.
# A missing program only leaves its facts out.
PATH=$PATH:/usr/sbin:/sbin
export LC_ALL=C
exec 2>/dev/null
section() { say file "$1" && sed 's/^/|/'; }

if grep -q ' # skep$' /etc/hosts; then say named; fi
say data "$data"
# A copy of the default directory has the same engine ID.
if [ "$data" != /var/lib/docker ] && ! cmp -s /var/lib/docker/engine-id "$data/engine-id"; then
  file former-node /var/lib/docker/swarm/certificates/swarm-node.crt
fi
if [ -f /etc/fstab ] && has mountpoint; then
  while read -r device target _; do
    case $device in '#'* | '') continue ;; esac
    case $data/ in "${target%/}"/*) mountpoint -q "$target" || say unmounted "$target" ;; esac
  done </etc/fstab
fi

{ dockerd --validate 2>&1 || :; } | section validation
if [ -d /run/systemd/system ]; then say boot "$(systemctl is-enabled docker || :)"; fi
# A failure is out of date once the settings have changed.
if [ -z "${is_running:-}" ]; then since=$(stat -c %Y /etc/docker/daemon.json || :) print_log | section log; fi

# An engine creates this bridge, then its rules, and then its first port. So the port must be seen before the rules are read.
[ -z "$(ls /sys/class/net/docker_gwbridge/brif)" ] || say gateway
if rules=$(iptables-save); then
  # The engine may use another variant of iptables than this shell.
  case $rules in *'-j DOCKER'*) ;; *) rules=$(for variant in nft legacy; do "iptables-$variant-save" || :; done) ;; esac
  echo "$rules" | grep -E '^-A (PREROUTING|FORWARD|DOCKER-FORWARD) .*(-j DOCKER|-i docker_gwbridge)' | section rules
fi
{ nft --terse list ruleset inet || :; } | section nftables
# A working engine has its VXLAN interfaces outside of their namespaces only for a moment.
list_interfaces() { grep -H . /sys/class/net/vx-??????-?????/ifindex; }
if earlier=$(list_interfaces); then
  sleep 2
  list_interfaces | grep -Fx "$earlier" | cut -d / -f 5 | section interfaces
fi

say forwarding "$(cat /proc/sys/net/ipv4/ip_forward)"
grep -lE '^\s*net.ipv4.(ip_forward|conf.all.forwarding)\s*=\s*0' /etc/sysctl.conf /etc/sysctl.d/*.conf /etc/ufw/sysctl.conf |
  section sysctl
grep -HE '^install\s+(bridge|br_netfilter|ip_vs|overlay|veth|vxlan)\s+\S*(false|true)' /etc/modprobe.d/*.conf |
  section modules
