#!/bin/sh
# Starts PostgreSQL as its public image does: only a new database gets the password of POSTGRES_PASSWORD_FILE,
# POSTGRES_USER and POSTGRES_DB.
set -eu
export PGDATA=/var/lib/postgresql/data PATH="/usr/lib/postgresql/17/bin:$PATH"
if [ "$(id -u)" = 0 ]; then
    mkdir -p $PGDATA /var/run/postgresql
    busybox chown postgres $PGDATA /var/run/postgresql
    chmod 700 $PGDATA
    exec busybox su -p postgres -c "exec $0"
fi
if [ ! -s $PGDATA/PG_VERSION ]; then
    initdb --no-sync --encoding=UTF8 --auth=trust --pwfile="$POSTGRES_PASSWORD_FILE" --username="${POSTGRES_USER:-postgres}"
    [ -z "${POSTGRES_DB:-}" ] || echo "CREATE DATABASE $POSTGRES_DB" | postgres --single postgres
    echo 'host all all all scram-sha-256' >>$PGDATA/pg_hba.conf
fi
postgres -c 'listen_addresses=*' -c jit=off &
# The public image's stop signal is SIGINT, after which the server does not wait for its clients.
trap 'kill -INT $!; wait $!; exit' TERM
wait $!
