#!/bin/bash
# `lvs-agent check` runs 35 check variants against thirteen Debian servers and MySQL 8.4: healthy,
# port closed, wrong response, untrusted CA, hung and slow. Each gives the right result and reason.
# lab: --rarely --kernel none --time real --cluster none --real-servers 1 --mysql --packages nginx:nginx,unbound:unbound,postfix:postfix,/usr/lib/dovecot/imap:dovecot-imapd,/usr/lib/dovecot/pop3:dovecot-pop3d,slapd:slapd,freeradius:freeradius,redis-server:redis-server,pg_ctlcluster:postgresql,mariadbd:mariadb-server,vsftpd:vsftpd,kamailio:kamailio,leafnode:leafnode,etcd:etcd-server,openssl:openssl -- thirteen servers are installed from Debian
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/real-servers.sh"

crash-web r1
servers_start || give_up "the servers do not start: $SERVER_LOG reports why"
on d1 sed -i "1i secret_dirs = ['$SERVERS']" /etc/lvs-agent/agent.toml

# One cluster file per phase. NAME.wanted lists the expected results as SERVICE RESULT WORDS (an
# extended regular expression).
for file in now silent slow; do printf '[[vip]]\nname = "web"\naddresses = ["%s"]\ninterface = "eth0"\n' "$VIP" >"$SCRATCH/$file.toml"; done
PORT=1000
add_check() { # FILE SERVICE TIMEOUT RESULT WORDS PORT CHECK
  PORT=$((PORT + 1))
  {
    printf '[[service]]\nname = "%s"\nvip = "web"\nport = %d\n' "$2" $PORT
    printf '[service.check]\ninterval = "10s"\ntimeout = "%s"\nport = %d\n%b\n' "$3" "$6" "$7"
    printf '[[service.server]]\nname = "r1"\naddress = "10.0.0.21"\n'
  } >>"$SCRATCH/$1.toml"
  printf '%s\t%s\t%s\n' "$2" "$4" "$5" >>"$SCRATCH/$1.wanted"
}
# kind NAME PORT CHECK WORDS OTHER_PORT OTHER_CHECK: CHECK passes on PORT, and OTHER_CHECK fails
# with WORDS.
kind() {
  add_check now "$1-up" 10s passed '' "$2" "$3"
  add_check now "$1-closed" 10s failed '^(connection refused|port unreachable)$' 9 "$3"
  add_check now "$1-wrong" 10s failed "$4" "$5" "$6"
  if [[ $3 == *ca.pem* ]]; then add_check now "$1-stranger" 10s failed '^TLS: invalid peer certificate: UnknownIssuer$' "$2" "${3//ca.pem/other.pem}"; fi
  add_check silent "$1-silent" 500ms failed '^timeout after 500 ms' "$2" "$3"
  add_check slow "$1-slow" 10s passed '' "$2" "$3"
}
# tls NAME: the check keys that require a certificate for NAME.
tls() { echo "server_name = \"$1\"\nca = \"$SERVERS/ca.pem\""; }
TLS="tls = true\n$(tls www.example.org)" STARTTLS="starttls = true\n$(tls www.example.org)" NOT_ITS_NAME="$(tls ftp.example.org)"
LOGIN="password_file = \"$SERVERS/password\"" WRONG_LOGIN="password_file = \"$SERVERS/wrong\""
SECRET="secret_file = \"$SERVERS/password\""
CLIENT="certificate = \"$SERVERS/client.pem\"\nkey = \"$SERVERS/client.key\""

kind http 80 'type = "http"\npath = "/up"\nbody = "^all is well$"' '^status 503' 80 'type = "http"'
kind http2 82 'type = "http"\nversion = "2"\npath = "/up"' 'HTTP' 80 'type = "http"\nversion = "2"\npath = "/up"'
kind https 443 "type = \"http\"\npath = \"/up\"\n$TLS" '^TLS: received corrupt message' 80 "type = \"http\"\npath = \"/up\"\n$TLS"
kind https2 443 "type = \"http\"\nversion = \"2\"\npath = \"/up\"\n$TLS" '^status 503' 443 "type = \"http\"\nversion = \"2\"\n$TLS"
kind https-client 444 "type = \"http\"\n$TLS\n$CLIENT" '^status 400' 444 "type = \"http\"\n$TLS"
kind dns 53 'type = "dns"\nname = "www.example.org"\nanswer = "10.0.0.80"' '^unexpected response: 10\.0\.0\.80$' 53 'type = "dns"\nname = "www.example.org"\nanswer = "10.0.0.81"'
kind dns-tcp 53 'type = "dns"\nname = "www.example.org"\ntransport = "tcp"' '^response code NXDOMAIN$' 53 'type = "dns"\nname = "ftp.example.org"\ntransport = "tcp"'
kind smtp 25 'type = "smtp"' '"530 ' 21 'type = "smtp"'
kind smtps 465 "type = \"smtp\"\n$TLS" 'not valid for name' 465 "type = \"smtp\"\ntls = true\n$NOT_ITS_NAME"
kind smtp-starttls 25 "type = \"smtp\"\n$STARTTLS" 'not valid for name' 25 "type = \"smtp\"\nstarttls = true\n$NOT_ITS_NAME"
kind imap 143 "type = \"imap\"\nuser = \"probe\"\n$LOGIN" 'AUTHENTICATIONFAILED' 143 "type = \"imap\"\nuser = \"probe\"\n$WRONG_LOGIN"
kind imap-starttls 143 "type = \"imap\"\n$STARTTLS" '^TLS: received corrupt message' 143 "type = \"imap\"\n$TLS"
kind pop3 110 "type = \"pop3\"\nuser = \"probe\"\n$LOGIN" '"-ERR .*AUTH' 110 "type = \"pop3\"\nuser = \"probe\"\n$WRONG_LOGIN"
kind pop3s 995 "type = \"pop3\"\n$TLS" 'not valid for name' 995 "type = \"pop3\"\ntls = true\n$NOT_ITS_NAME"
kind ldap 389 "type = \"ldap\"\nuser = \"cn=probe,dc=example,dc=org\"\n$LOGIN" 'result 49 .invalid credentials' 389 "type = \"ldap\"\nuser = \"cn=probe,dc=example,dc=org\"\n$WRONG_LOGIN"
kind ldaps 636 "type = \"ldap\"\n$TLS" '^TLS: ' 389 "type = \"ldap\"\n$TLS"
kind ldap-starttls 389 "type = \"ldap\"\n$STARTTLS" 'not valid for name' 389 "type = \"ldap\"\nstarttls = true\n$NOT_ITS_NAME"
kind radius 1812 "type = \"radius\"\n$SECRET" '^timeout after 10000 ms' 1812 "type = \"radius\"\nsecret_file = \"$SERVERS/wrong\""
kind radius-login 1812 "type = \"radius\"\n$SECRET\nuser = \"probe\"\n$LOGIN" '"Access-Reject"' 1812 "type = \"radius\"\n$SECRET\nuser = \"probe\"\n$WRONG_LOGIN"
kind redis 6379 "type = \"redis\"\n$LOGIN" 'NOAUTH' 6379 'type = "redis"'
kind redis-tls 6380 "type = \"redis\"\n$LOGIN\n$TLS" 'WRONGPASS' 6380 "type = \"redis\"\n$WRONG_LOGIN\n$TLS"
kind postgresql 5432 'type = "postgresql"' '^unexpected response: "[0-9.]+-?"$' 3306 'type = "postgresql"'
kind mysql 3306 'type = "mysql"\nuser = "probe"' 'Access denied' 3306 'type = "mysql"\nuser = "nobody"'
QUERY='query = "select 1"'
kind postgresql-login 5432 "type = \"postgresql\"\nuser = \"probe\"\n$LOGIN\n$QUERY\n$STARTTLS" 'password authentication failed' \
  5432 "type = \"postgresql\"\nuser = \"probe\"\n$WRONG_LOGIN"
kind mysql-login 3306 "type = \"mysql\"\nuser = \"reader\"\n$LOGIN\n$QUERY\n$STARTTLS" 'Access denied' \
  3306 "type = \"mysql\"\nuser = \"reader\"\n$WRONG_LOGIN"
kind mysql8 3308 'type = "mysql"' 'Access denied|not loaded' 3308 'type = "mysql"\nuser = "nobody"'
READER="type = \"mysql\"\nuser = \"reader\"\n$LOGIN\ndatabase = \"shop\""
kind mysql8-login 3308 "$READER\nquery = \"call health()\"" '^the query returned no rows$' 3308 "$READER\nquery = \"select 1 limit 0\""
kind mysql8-tls 3308 "$READER\n$QUERY\n$STARTTLS" 'Access denied' 3308 "type = \"mysql\"\nuser = \"reader\"\n$WRONG_LOGIN"
kind postgresql-saslprep 5432 "type = \"postgresql\"\nuser = \"wide\"\npassword_file = \"$SERVERS/wide\"" 'password authentication failed' \
  5432 "type = \"postgresql\"\nuser = \"wide\"\n$LOGIN"
kind ftp 21 "type = \"ftp\"\nuser = \"anonymous\"\n$LOGIN" '"530 ' 21 "type = \"ftp\"\nuser = \"root\"\n$LOGIN"
kind ftp-starttls 21 "type = \"ftp\"\n$STARTTLS" '"50[0-9] ' 25 "type = \"ftp\"\n$STARTTLS"
kind sip 5060 'type = "sip"' '"SIP/2\.0 503 ' 5061 'type = "sip"'
kind sip-tcp 5060 'type = "sip"\ntransport = "tcp"' '"SIP/2\.0 503 ' 5061 'type = "sip"\ntransport = "tcp"'
kind nntp 119 'type = "nntp"' '"500 ' 119 "type = \"nntp\"\nuser = \"probe\"\n$LOGIN"
kind grpc 2379 'type = "grpc"' 'gRPC status 5' 2379 'type = "grpc"\nname = "shop.Cart"'

# compare_results FILE: compares the results of FILE's checks with the expected ones, one row each.
compare_results() {
  local service result ms reason wanted words held
  declare -A results=()
  while IFS=$'\t' read -r service result ms reason; do
    results[$service]=$(printf '%-7s %8.1f ms  %s' "$result" "$ms" "$reason")
  done < <(jq -r '.[] | [.service, .result, .took_ms, .reason] | @tsv' "$SCRATCH/$1.json")
  while IFS=$'\t' read -r service wanted words; do
    result=${results[$service]:-nothing}
    reason=${result#* ms  }
    if [[ $result == "$wanted "* ]] && grep -qE -- "$words" <<<"$reason"; then held=yes; else held=no; fi
    verdict $held "$(printf '%-14s %-9s %s' "${service%-*}" "${service##*-}" "$result")"
  done <"$SCRATCH/$1.wanted"
}
run_checks() { on d1 lvs-agent check "$SCRATCH/$1.toml" --json >"$SCRATCH/$1.json"; }

# Probes of healthy databases leave nothing in their logs.
lines=$(wc -l <"$SERVERS/postgresql.log") mysql_lines=$(wc -l <"$SERVERS/mysql.log")
for service in postgresql postgresql-login postgresql-saslprep mysql8-login mysql8-tls; do
  expect "$service passes alone" on d1 lvs-agent check "$SCRATCH/now.toml" $service-up/r1
done
sleep 1
expect_eq "new lines in PostgreSQL's log" "$(tail -n +$((lines + 1)) "$SERVERS/postgresql.log")" ""
expect_eq "new lines in MySQL's log" "$(tail -n +$((mysql_lines + 1)) "$SERVERS/mysql.log")" ""
# MySQL gives each unknown user and address a random plugin, of three.
for last in {31..45}; do
  on d1 ip addr add "10.0.0.$last/24" dev eth0
  sed "s/^type = .*/&\nbind = \"10.0.0.$last\"/" "$SCRATCH/now.toml" >"$SCRATCH/bound.toml"
  expect "MySQL without a user, from 10.0.0.$last" on d1 lvs-agent check "$SCRATCH/bound.toml" mysql8-up/r1
done

run_checks now
compare_results now
# Hung servers: the kernel accepts connections, but nothing responds.
signal_servers STOP
run_checks silent
compare_results silent
# Slow servers: probes start while they are stopped, and they resume 2 s later.
start slow run_checks slow
sleep 2
signal_servers CONT
wait "${PIDS[slow]}"
expect "all checks that wait for slow servers pass" test $? = 0
compare_results slow
expect_ge "ms that the fastest of them took" "$(jq 'map(.took_ms) | min | floor' "$SCRATCH/slow.json")" 1000

# Exit codes and text output.
ends() { # STATUS ARG…
  local status=0
  show_output on d1 lvs-agent check "${@:2}" || status=$?
  expect_eq "status of check ${*:3}" $status "$1"
}
ends 0 "$SCRATCH/now.toml" http-up/r1
ends 1 "$SCRATCH/now.toml" http-closed/r1
expect "the reason is shown" grep -q 'http-closed/r1 .*failed .*connection refused' "$SCRATCH/last-output"
ends 2 "$SCRATCH/now.toml" http-up/r2
chmod 600 "$SERVERS/password" && chown nobody "$SERVERS/password"
ends 1 "$SCRATCH/now.toml" redis-up/r1
expect "a file that the agent may not read is named" grep -q "cannot read $SERVERS/password on this node: Permission denied" "$SCRATCH/last-output"
expect "nothing of the servers is left" servers_stop
