# shellcheck shell=sh
# skep's firewall for this host's swarm. skep writes the rules above this line, and replaces this file when they change.
# Usage: sh /etc/skep-firewall load|check|remove
set -eu
PATH=$PATH:/usr/sbin:/sbin
file=/etc/skep-firewall
unit=/etc/systemd/system/skep-firewall.service
checksum=/run/skep-firewall.sum

has() { command -v "$1" >/dev/null; }
has_systemd() { [ -d /run/systemd/system ]; }
list_tools() {
  echo iptables
  [ ! -e /proc/net/if_inet6 ] || echo ip6tables
}

# One transaction replaces the table, so no packet meets half of the rules.
print_table() { printf 'table inet skep\ndelete table inet skep\n%s\n' "$NFTABLES"; }

# Declaring a chain empties it, in the same transaction that fills it.
load_chains() {
  jumps=$(for hook in PREROUTING FORWARD; do
    "$1" -w -t mangle -C $hook -j SKEP-$hook 2>/dev/null || echo "-I $hook -j SKEP-$hook"
  done)
  printf '*mangle\n:SKEP-PREROUTING - [0:0]\n:SKEP-FORWARD - [0:0]\n%s\n%s\nCOMMIT\n' "$2" "$jumps" |
    "$1-restore" -w --noflush
}

unload_table() { ! nft list table inet skep >/dev/null 2>&1 || nft delete table inet skep; }

unload_chains() {
  for tool in $(list_tools); do
    for hook in PREROUTING FORWARD; do
      "$tool" -w -t mangle -S SKEP-$hook >/dev/null 2>&1 || continue
      while "$tool" -w -t mangle -D $hook -j SKEP-$hook 2>/dev/null; do :; done
      "$tool" -w -t mangle -F SKEP-$hook
      "$tool" -w -t mangle -X SKEP-$hook
    done
  done
}

sum_file_and_rules() {
  {
    cat "$0"
    nft list table inet skep || for tool in $(list_tools); do "$tool" -w -t mangle -S | grep SKEP- || :; done
  } 2>/dev/null | cksum
}

load() {
  if has nft && print_table | nft -c -f /dev/stdin 2>/dev/null; then
    print_table | nft -f /dev/stdin
    unload_chains
  else
    load_chains iptables "$IPV4"
    [ ! -e /proc/net/if_inet6 ] || load_chains ip6tables "$IPV6"
    unload_table
  fi
  sum_file_and_rules >$checksum
}

# Without systemd, the script that starts the engine reads this file of variables first.
if [ -d /run/openrc ]; then variables=/etc/conf.d/docker; else variables=/etc/default/docker; fi

# Replaces skep's line in that file by the standard input, and keeps its permissions.
replace_line() {
  [ -e $variables ] || { mkdir -p "${variables%/*}" && : >$variables; }
  path=$(readlink -f $variables)
  cp -p "$path" "$path.skep-new"
  { cat && sed '/# skep-firewall$/d' "$path"; } >"$path.skep-new"
  mv -f "$path.skep-new" "$path"
}

is_enabled() {
  if has_systemd; then
    [ -s /etc/systemd/system/docker.service.wants/skep-firewall.service ]
  else
    grep -qs '# skep-firewall$' $variables
  fi
}

enable_at_boot() {
  if ! has_systemd; then
    echo "[ \"\$(id -u)\" != 0 ] || sh $file load || : # skep-firewall" | replace_line
    return
  fi
  # These services can flush all rules when they start or reload.
  others='nftables.service netfilter-persistent.service iptables.service ip6tables.service'
  cat >$unit <<EOT
[Unit]
Description=skep's firewall for the swarm
After=$others ufw.service firewalld.service
Before=docker.service
PartOf=$others
ReloadPropagatedFrom=$others

[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=/bin/sh $file load
ExecReload=/bin/sh $file load

[Install]
WantedBy=docker.service $others
EOT
  systemctl -q enable skep-firewall.service
}

case ${1:-} in
load) load ;;
check) is_enabled && [ "$(sum_file_and_rules)" = "$(cat $checksum 2>/dev/null)" ] ;;
install)
  # Rules that the kernel refuses must not replace those for the next boot.
  load
  mv -f "$0" $file
  is_enabled || enable_at_boot
  # Only an active unit follows the reloads of others.
  ! has_systemd || systemctl start skep-firewall.service
  ;;
remove)
  if [ -e $unit ]; then
    systemctl -q disable --now skep-firewall.service
    rm $unit
  elif is_enabled; then
    replace_line </dev/null
  fi
  unload_table
  unload_chains
  rm -f $checksum $file
  ;;
*)
  echo "usage: sh $file load|check|remove" >&2
  exit 2
  ;;
esac
