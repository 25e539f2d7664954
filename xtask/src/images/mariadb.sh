#!/bin/sh
# Starts MariaDB as its public image does. A new database gets the variables MARIADB_…, and a user with a random password
# for the health check.
set -eu
mkdir -p /tmp/bin /run/mysqld /var/lib/mysql
busybox --install -s /tmp/bin
export PATH="$PATH:/tmp/bin"
if [ ! -d /var/lib/mysql/mysql ]; then
    mariadb-install-db --user=root --datadir=/var/lib/mysql --auth-root-authentication-method=normal --skip-test-db --force
    password=$(head -c 16 /dev/urandom | md5sum | cut -c 1-32)
    printf '[client]\nuser=healthcheck\npassword=%s\n' "$password" >/var/lib/mysql/.my-healthcheck.cnf
    mariadbd --user=root --datadir=/var/lib/mysql --bootstrap <<EOT
FLUSH PRIVILEGES;
DROP USER IF EXISTS root@'127.0.0.1', root@'::1', root@'$(hostname)';
ALTER USER root@localhost IDENTIFIED BY '$MARIADB_ROOT_PASSWORD';
CREATE USER healthcheck@'127.0.0.1' IDENTIFIED BY '$password';
CREATE DATABASE $MARIADB_DATABASE;
CREATE USER $MARIADB_USER IDENTIFIED BY '$MARIADB_PASSWORD';
GRANT ALL ON $MARIADB_DATABASE.* TO $MARIADB_USER;
EOT
fi
exec mariadbd --user=root --datadir=/var/lib/mysql --skip-name-resolve
