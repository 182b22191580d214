# Library for check-real: runs Debian's servers on r1 (10.0.0.21) with minimal configurations. They
# write only to $SERVERS.
# shellcheck shell=bash

SERVERS=/run/real-servers
SERVER_LOG=${LVS_LAB_LOG:-$SERVERS}/real-servers.log

# serve CMD…: runs a foreground server on r1, logging to $SERVER_LOG.
serve() {
  ip netns exec r1 "$@" >>"$SERVER_LOG" 2>&1 </dev/null &
  disown
}
# server_pids: prints the processes started on r1 since servers_start.
server_pids() { ip netns pids r1 | grep -vxF -f "$SERVERS/before"; }
signal_servers() { # SIGNAL: ignores processes that have exited.
  local pid && for pid in $(server_pids); do kill -s "$1" "$pid" 2>/dev/null; done
}
listens() { ip netns exec r1 ss -Hln"$1" "sport = :$2" | grep -q .; } # t|u PORT

certificate() { # NAME: signed by ca, valid for a year
  openssl req -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -subj "/CN=$1" -keyout "$1.key" -out "$1.csr"
  printf 'subjectAltName = DNS:www.example.org\n' >extensions
  openssl x509 -req -in "$1.csr" -CA ca.pem -CAkey ca.key -CAcreateserial -days 365 -extfile extensions -out "$1.pem"
}
certificates() {
  local ca
  cd "$SERVERS" || return
  for ca in ca other; do
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 365 -subj "/CN=$ca" -keyout $ca.key -out $ca.pem || return
  done
  certificate server && certificate client
}

web() { # HTTP on 80, HTTP/2 on 82, HTTPS on 443, HTTPS with client certificates on 444
  cat >nginx.conf <<CONF
user root;
daemon off;
pid $SERVERS/nginx.pid;
error_log stderr;
events {}
http {
  access_log off;
  client_body_temp_path $SERVERS/nginx; proxy_temp_path $SERVERS/nginx; fastcgi_temp_path $SERVERS/nginx; uwsgi_temp_path $SERVERS/nginx; scgi_temp_path $SERVERS/nginx;
  ssl_certificate server.pem;
  ssl_certificate_key server.key;
  server {
    listen 80;
    listen 82 http2;
    listen 443 ssl http2;
    location = /up { return 200 "all is well\n"; }
    location / { return 503; }
  }
  server {
    listen 444 ssl;
    ssl_client_certificate ca.pem;
    ssl_verify_client on;
    location / { return 200 "all is well\n"; }
  }
}
CONF
  serve nginx -c "$SERVERS/nginx.conf"
}

names() {
  cat >unbound.conf <<CONF
server:
  interface: 0.0.0.0
  access-control: 10.0.0.0/24 allow
  directory: "$SERVERS"
  chroot: ""
  username: ""
  pidfile: ""
  use-syslog: no
  module-config: "iterator"
  local-zone: "example.org." static
  local-data: "www.example.org. A 10.0.0.80"
CONF
  serve unbound -d -c "$SERVERS/unbound.conf"
}

mail() { # SMTP on 25, with TLS on 465
  mkdir -p postfix/{etc,spool,data}
  cat >postfix/etc/main.cf <<CONF
compatibility_level = 3.6
queue_directory = $SERVERS/postfix/spool
data_directory = $SERVERS/postfix/data
maillog_file = /dev/stdout
myhostname = mail.example.org
inet_protocols = ipv4
alias_maps =
alias_database =
local_recipient_maps =
smtpd_tls_cert_file = $SERVERS/server.pem
smtpd_tls_key_file = $SERVERS/server.key
smtpd_tls_security_level = may
CONF
  cat >postfix/etc/master.cf <<CONF
smtp      inet  n - n - - smtpd
465       inet  n - n - - smtpd -o smtpd_tls_wrappermode=yes
postlog   unix-dgram n - n - 1 postlogd
rewrite   unix  - - n - - trivial-rewrite
cleanup   unix  n - n - 0 cleanup
tlsmgr    unix  - - n 1000? 1 tlsmgr
anvil     unix  - - n - 1 anvil
CONF
  chown postfix postfix/data
  serve postfix -c "$SERVERS/postfix/etc" start-fg
}

mailboxes() { # IMAP on 143 and 993, POP3 on 110 and 995; every user has the password in $SERVERS/password
  mkdir -p dovecot/{run,state,mail}
  chmod 777 dovecot/mail
  # Dovecot 2.4 renamed these settings.
  case $(dovecot --version) in
  2.3.*)
    cat <<CONF
ssl_cert = <$SERVERS/server.pem
ssl_key = <$SERVERS/server.key
disable_plaintext_auth = no
mail_location = maildir:~/mail
passdb {
  driver = static
  args = password=secret
}
userdb {
  driver = static
  args = uid=nobody gid=nogroup home=$SERVERS/dovecot/mail
}
CONF
    ;;
  *)
    cat <<CONF
dovecot_config_version = 2.4.0
dovecot_storage_version = 2.4.0
ssl_server_cert_file = $SERVERS/server.pem
ssl_server_key_file = $SERVERS/server.key
auth_allow_cleartext = yes
mail_driver = maildir
mail_path = ~/mail
passdb static {
  password = secret
}
userdb static {
  fields {
    uid = nobody
    gid = nogroup
    home = $SERVERS/dovecot/mail
  }
}
CONF
    ;;
  esac >dovecot.conf
  cat >>dovecot.conf <<CONF
base_dir = $SERVERS/dovecot/run
state_dir = $SERVERS/dovecot/state
log_path = /dev/stderr
protocols = imap pop3
# Do not delay logins after a failed one.
auth_failure_delay = 0
service anvil {
  unix_listener anvil-auth-penalty {
    mode = 0
  }
}
CONF
  serve dovecot -F -c "$SERVERS/dovecot.conf"
}

directory() { # LDAP on 389, with TLS on 636
  mkdir -p ldap
  cat >slapd.conf <<CONF
include /etc/ldap/schema/core.schema
modulepath /usr/lib/ldap
moduleload back_mdb
pidfile $SERVERS/slapd.pid
TLSCertificateFile $SERVERS/server.pem
TLSCertificateKeyFile $SERVERS/server.key
database mdb
directory $SERVERS/ldap
suffix dc=example,dc=org
rootdn cn=probe,dc=example,dc=org
rootpw secret
CONF
  serve slapd -d 0 -f "$SERVERS/slapd.conf" -h 'ldap:/// ldaps:///'
}

logins() { # RADIUS: accepts user probe with the password in $SERVERS/password
  mkdir -p radius
  cat >radius/radiusd.conf <<CONF
raddbdir = $SERVERS/radius
run_dir = $SERVERS/radius
logdir = $SERVERS/radius
log {
  destination = stderr
}
security {
  status_server = yes
  reject_delay = 0
}
client lan {
  ipaddr = 10.0.0.0/24
  secret = secret
}
modules {
}
server default {
  listen {
    type = auth
    ipaddr = *
    port = 1812
  }
  authorize {
    if (&User-Name == "probe" && &User-Password == "secret") {
      update control {
        &Auth-Type := Accept
      }
    }
  }
}
CONF
  serve freeradius -f -l stderr -d "$SERVERS/radius" -n radiusd
}

databases() { # Redis on 6379 (TLS: 6380), PostgreSQL on 5432, MariaDB on 3306 (probe has no password, reader has one)
  local postgresql
  serve redis-server --port 6379 --tls-port 6380 --tls-cert-file server.pem --tls-key-file server.key --tls-ca-cert-file ca.pem --tls-auth-clients no \
    --requirepass secret --save '' --dir "$SERVERS" --protected-mode no

  postgresql=$(printf '%s\n' /usr/lib/postgresql/*/bin | sort -V | tail -n 1)
  install -d -o postgres postgresql
  setpriv --reuid postgres --regid postgres --clear-groups "$postgresql/initdb" -D "$SERVERS/postgresql" -A trust --locale C >>"$SERVER_LOG" 2>&1 || return
  echo 'pass！word' >wide
  echo "CREATE ROLE probe LOGIN PASSWORD 'secret'; CREATE ROLE wide LOGIN PASSWORD '$(cat wide)'" |
    setpriv --reuid postgres --regid postgres --clear-groups "$postgresql/postgres" --single -D "$SERVERS/postgresql" postgres >>"$SERVER_LOG" 2>&1 || return
  echo 'hostssl all all 10.0.0.0/24 scram-sha-256' >>postgresql/pg_hba.conf
  install -o postgres -m 600 server.key postgresql.key
  SERVER_LOG=$SERVERS/postgresql.log serve setpriv --reuid postgres --regid postgres --clear-groups "$postgresql/postgres" -D "$SERVERS/postgresql" -k "$SERVERS/postgresql" -h '*' \
    -c ssl=on -c ssl_cert_file="$SERVERS/server.pem" -c ssl_key_file="$SERVERS/postgresql.key"

  mariadb-install-db --no-defaults --user=root --datadir="$SERVERS/mariadb" --auth-root-authentication-method=normal --skip-test-db >>"$SERVER_LOG" 2>&1 || return
  printf '%s\n' "CREATE USER probe@'%';" "CREATE USER reader@'%' IDENTIFIED BY 'secret';" >mariadb.sql
  serve mariadbd --no-defaults --user=root --datadir="$SERVERS/mariadb" --socket="$SERVERS/mariadb.sock" --pid-file="$SERVERS/mariadb.pid" \
    --init-file="$SERVERS/mariadb.sql" --skip-name-resolve --ssl-cert="$SERVERS/server.pem" --ssl-key="$SERVERS/server.key"
}

mysql8() { # MySQL on 3308; reader uses caching_sha2_password
  local mysqld=("$LVS_LAB_MYSQLD" --no-defaults --user=root --datadir="$SERVERS/mysql" --innodb-buffer-pool-size=32M --innodb-redo-log-capacity=8M --log-error="$SERVERS/mysql.log")
  "${mysqld[@]}" --initialize-insecure || return
  printf '%s\n' "CREATE USER reader@'%' IDENTIFIED BY 'secret';" 'CREATE DATABASE shop;' "GRANT ALL ON shop.* TO reader@'%';" \
    'CREATE DEFINER = reader PROCEDURE shop.health() SELECT 1;' >mysql.sql
  serve "${mysqld[@]}" --port=3308 --socket="$SERVERS/mysql.sock" --mysqlx=OFF --skip-name-resolve --init-file="$SERVERS/mysql.sql" \
    --ssl-cert="$SERVERS/server.pem" --ssl-key="$SERVERS/server.key"
}

files() { # FTP
  mkdir -p empty
  cat >vsftpd.conf <<CONF
listen=YES
background=NO
anonymous_enable=YES
anon_root=$SERVERS/empty
secure_chroot_dir=$SERVERS/empty
ssl_enable=YES
allow_anon_ssl=YES
rsa_cert_file=$SERVERS/server.pem
rsa_private_key_file=$SERVERS/server.key
isolate=NO
isolate_network=NO
seccomp_sandbox=NO
xferlog_enable=NO
CONF
  serve vsftpd "$SERVERS/vsftpd.conf"
}

calls() { # SIP on 5060; 5061 responds with 503
  cat >kamailio.cfg <<CONF
log_stderror=yes
children=1
tcp_children=1
auto_aliases=no
dns=no
rev_dns=no
listen=udp:10.0.0.21:5060
listen=tcp:10.0.0.21:5060
listen=udp:10.0.0.21:5061
listen=tcp:10.0.0.21:5061
loadmodule "sl.so"
request_route {
  if (dst_port == 5061) {
    sl_send_reply("503", "Service Unavailable");
  } else {
    sl_send_reply("200", "OK");
  }
}
CONF
  serve kamailio -DD -E -m 32 -M 4 -w "$SERVERS" -Y "$SERVERS" -f "$SERVERS/kamailio.cfg"
}

news() { # NNTP
  mkdir -p leafnode
  # Leafnode rejects example host names, and resolves the names of its clients.
  printf 'server = news.lvs-lab.net\nhostname = news.lvs-lab.net\nexpire = 20\n' >leafnode/config
  printf '127.0.0.1 localhost\n10.0.0.21 news.lvs-lab.net\n10.0.0.11 d1.lvs-lab.net\n' >hosts
  # Its configuration path is fixed. `ip netns exec` gives each command a private mount namespace.
  serve sh -c "mount --bind $SERVERS/leafnode /etc/news/leafnode && mount --bind $SERVERS/hosts /etc/hosts &&
    exec systemd-socket-activate --accept --inetd -l 0.0.0.0:119 /usr/sbin/leafnode"
}

settings() { # gRPC at 2379
  serve etcd --data-dir "$SERVERS/etcd" --listen-client-urls http://10.0.0.21:2379 --advertise-client-urls http://10.0.0.21:2379
}

# servers_start: starts all servers and waits until they listen.
servers_start() {
  local server port
  mkdir -p "$SERVERS/nginx" && cd "$SERVERS" || return
  ip netns pids r1 >before
  echo secret >password
  echo another >wrong
  certificates >>"$SERVER_LOG" 2>&1 || return
  for server in web names mail mailboxes directory logins databases mysql8 files calls news settings; do $server || return; done
  for port in t80 t82 t443 t444 t53 u53 t25 t465 t143 t993 t110 t995 t389 t636 u1812 t6379 t6380 t5432 t3306 t3308 t21 u5060 t5060 u5061 t5061 t119 t2379; do
    wait_until 60 listens "${port:0:1}" "${port:1}" || { echo "nobody listens at port ${port:1} (${port:0:1})" && return 1; }
  done
  wait_until 60 grep -q 'ready for connections' mysql.log
}
# servers_stop: sends SIGTERM, then SIGKILL.
servers_stop() {
  signal_servers TERM
  wait_until 15 servers_are_gone || signal_servers KILL
  wait_until 5 servers_are_gone
}
servers_are_gone() { [ -z "$(server_pids)" ]; }
