# shellcheck shell=sh
# skep's rules for this host's swarm. skep writes them above this line, and replaces this file when they change.
# Usage: sh FILE load|check|remove
set -eu
PATH=$PATH:/usr/sbin:/sbin
file=/etc/$NAME
unit=/etc/systemd/system/$NAME.service
checksum=/run/$NAME.sum

has() { command -v "$1" >/dev/null; }
has_systemd() { [ -d /run/systemd/system ]; }
list_tools() {
  echo iptables
  [ ! -e /proc/net/if_inet6 ] || echo ip6tables
}

# One transaction replaces the table, so no packet meets half of the rules.
print_table() { printf 'table inet %s\ndelete table inet %s\n%s\n' "$TABLE" "$TABLE" "$NFTABLES"; }

# Declaring a chain empties it, in the same transaction that fills it.
load_chains() {
  jumps=$(for hook in PREROUTING FORWARD; do
    "$1" -w -t mangle -C $hook -j "$CHAIN-$hook" 2>/dev/null || echo "-I $hook -j $CHAIN-$hook"
  done)
  printf '*mangle\n:%s-PREROUTING - [0:0]\n:%s-FORWARD - [0:0]\n%s\n%s\nCOMMIT\n' "$CHAIN" "$CHAIN" "$2" "$jumps" |
    "$1-restore" -w --noflush
}

unload_table() { ! nft list table inet "$TABLE" >/dev/null 2>&1 || nft delete table inet "$TABLE"; }

unload_chains() {
  for tool in $(list_tools); do
    for hook in PREROUTING FORWARD; do
      "$tool" -w -t mangle -S "$CHAIN-$hook" >/dev/null 2>&1 || continue
      while "$tool" -w -t mangle -D $hook -j "$CHAIN-$hook" 2>/dev/null; do :; done
      "$tool" -w -t mangle -F "$CHAIN-$hook"
      "$tool" -w -t mangle -X "$CHAIN-$hook"
    done
  done
}

sum_file_and_rules() {
  {
    cat "$0"
    nft list table inet "$TABLE" || for tool in $(list_tools); do "$tool" -w -t mangle -S | grep "$CHAIN-" || :; done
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
  sum_file_and_rules >"$checksum"
}

# Without systemd, the script that starts the engine reads this file of variables first.
if [ -d /run/openrc ]; then variables=/etc/conf.d/docker; else variables=/etc/default/docker; fi

# Replaces skep's line in that file by the standard input, and keeps its permissions.
replace_line() {
  [ -e $variables ] || { mkdir -p "${variables%/*}" && : >$variables; }
  path=$(readlink -f $variables)
  cp -p "$path" "$path.skep-new"
  { cat && sed "/# $NAME\$/d" "$path"; } >"$path.skep-new"
  mv -f "$path.skep-new" "$path"
}

is_enabled() {
  if has_systemd; then
    [ -s "/etc/systemd/system/docker.service.wants/$NAME.service" ]
  else
    grep -qs "# $NAME\$" $variables
  fi
}

enable_at_boot() {
  if ! has_systemd; then
    echo "[ \"\$(id -u)\" != 0 ] || sh $file load || : # $NAME" | replace_line
    return
  fi
  # These services can flush all rules when they start or reload.
  others='nftables.service netfilter-persistent.service iptables.service ip6tables.service'
  cat >"$unit" <<EOT
[Unit]
Description=$NAME for the swarm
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
  systemctl -q enable "$NAME.service"
}

case ${1:-} in
load) load ;;
check) is_enabled && [ "$(sum_file_and_rules)" = "$(cat "$checksum" 2>/dev/null)" ] ;;
install)
  # Rules that the kernel refuses must not replace those for the next boot.
  load
  mv -f "$0" "$file"
  is_enabled || enable_at_boot
  # Only an active unit follows the reloads of others.
  ! has_systemd || systemctl start "$NAME.service"
  ;;
remove)
  if [ -e "$unit" ]; then
    systemctl -q disable --now "$NAME.service"
    rm "$unit"
  elif is_enabled; then
    replace_line </dev/null
  fi
  unload_table
  unload_chains
  rm -f "$checksum" "$file"
  ;;
*)
  echo "usage: sh $file load|check|remove" >&2
  exit 2
  ;;
esac
