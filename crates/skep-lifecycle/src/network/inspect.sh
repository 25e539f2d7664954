# shellcheck shell=sh
# Prints facts about a host's network, each with a word in front: inspect TESTS_ESP NODE_ADDRESS…
# The variable `data` has the engine's directory, and `program` the path of the node program.
# A missing program only leaves its facts out.
PATH=$PATH:/usr/sbin:/sbin
export LC_ALL=C
exec 2>/dev/null
tests_esp=$1
shift
say() { while IFS= read -r line; do printf '%s %s\n' "$1" "$line"; done; }

ip -o -4 address | say address
ip -4 route show table all | say route
for node; do ip -o route get "$node" || :; done | say path
ss -Hlnptu | say socket
grep -o '"DataPathAddr":"[^"]*' "${data:?}/swarm/docker-state.json" | say node

uname -m | say processor
[ ! -x "${program:?}" ] || echo node-program
[ ! -e /etc/skep/tls/ca.pem ] || echo tls
[ ! -e /etc/skep/restart-due ] || echo restart-due
if [ -e /etc/skep-firewall ]; then
  echo "firewall $(sed -n 2p /etc/skep-firewall)"
  if sh /etc/skep-firewall check; then echo loaded; fi
fi

# The files of ufw answer much faster than its program.
if command -v ufw >/dev/null && grep -q '^ENABLED=yes' /etc/ufw/ufw.conf; then
  grep -h '^DEFAULT_INPUT_POLICY\|^### tuple' /etc/default/ufw /etc/ufw/user.rules | say ufw
fi
if command -v firewall-cmd >/dev/null && systemctl -q is-active firewalld; then
  { firewall-cmd --list-all-zones && grep '^DefaultZone=' /etc/firewalld/firewalld.conf; } | say firewalld
fi

if [ "$tests_esp" = true ]; then
  # An upgrade of Ubuntu's package does not restart the engine, and a new host gets the package's candidate.
  docker version --format '{{.Server.Version}}' | say running
  if command -v dockerd >/dev/null; then
    dockerd --version | say engine
  else
    apt-cache policy docker.io | sed -n 's/^ *Candidate: \([0-9]*:\)\{0,1\}\([0-9]\)/\2/p' | say candidate
  fi
  # Only an attempt shows whether modules exist and may be loaded. The association ends with its empty namespace.
  if unshare -n ip xfrm state add src 192.0.2.1 dst 192.0.2.2 proto esp spi 256 mode transport \
    aead 'rfc4106(gcm(aes))' 0x0123456789012345678901234567890123456789 64; then
    echo esp
  fi
fi
