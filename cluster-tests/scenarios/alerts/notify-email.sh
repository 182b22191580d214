#!/bin/bash
# Postfix takes the agent's mail in plain text, by STARTTLS and by implicit TLS, with a login; a
# rejected recipient does not keep it from the others.
# lab: --packages postfix:postfix,saslpasswd2:sasl2-bin,/usr/share/doc/libsasl2-modules:libsasl2-modules,openssl:openssl,socat:socat -- Postfix starts slowly in the lab
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/notify.sh"

{ ca ours && ca theirs && certificate mail ours "$(address c)"; } 2>"$SCRATCH/openssl" || give_up "openssl makes no certificates"
POSTFIX=$BOARD/postfix
mkdir -p $POSTFIX/{etc/sasl,spool,data}
echo 'pass SECRET' >$BOARD/password
echo WRONGSECRET >$BOARD/wrong
printf 'pass SECRET' | saslpasswd2 -p -c -f $POSTFIX/sasldb -u mail.example.org lvs
chown postfix $POSTFIX/{data,sasldb}
printf '%s\n' 'pwcheck_method: auxprop' 'mech_list: PLAIN LOGIN' "sasldb_path: $POSTFIX/sasldb" >$POSTFIX/etc/sasl/smtpd.conf
echo '/^gone@/ 550 no such user' >$POSTFIX/recipients
cat >$POSTFIX/etc/main.cf <<CONF
compatibility_level = 3.6
queue_directory = $POSTFIX/spool
data_directory = $POSTFIX/data
maillog_file = /dev/stdout
myhostname = mail.example.org
inet_protocols = ipv4
alias_maps =
local_recipient_maps =
mynetworks = 10.0.0.0/24
in_flow_delay = 0
smtpd_peername_lookup = no
smtpd_recipient_restrictions = check_recipient_access regexp:$POSTFIX/recipients
smtpd_tls_cert_file = $BOARD/mail.pem
smtpd_tls_key_file = $BOARD/mail.key
smtpd_sasl_local_domain = mail.example.org
cyrus_sasl_config_path = $POSTFIX/etc/sasl
CONF
# Without a queue manager, mail stays in the incoming queue.
login='-o smtpd_sasl_auth_enable=yes -o smtpd_relay_restrictions=permit_sasl_authenticated,reject'
cat >$POSTFIX/etc/master.cf <<CONF
25      inet n - n - - smtpd
587     inet n - n - - smtpd $login -o smtpd_tls_security_level=encrypt
465     inet n - n - - smtpd $login -o smtpd_tls_wrappermode=yes
postlog unix-dgram n - n - 1 postlogd
rewrite unix - - n - - trivial-rewrite
cleanup unix n - n - 0 cleanup
tlsmgr  unix - - n 1000? 1 tlsmgr
anvil   unix - - n - 1 anvil
CONF
on c postfix -c $POSTFIX/etc start-fg >"$LVS_LAB_LOG/postfix.log" 2>&1 &
at_exit on c postfix -c $POSTFIX/etc stop
wait_until 60 listens 465 || give_up "Postfix does not start: $(cat "$LVS_LAB_LOG/postfix.log")"
mails() { find $POSTFIX/spool/incoming -type f -perm -u+x -exec postcat -c $POSTFIX/etc {} +; }
has_mail() { mails | grep -q -- "$1"; }
copies() { mails | grep -c "^recipient: $1@"; }

from='from = "LVS <lvs@example.org>"'
to='to = ["ops@example.org", "值班 <oncall@example.org>"]'
account=('user = "lvs"' "password_file = \"$BOARD/password\"")
trust="ca = \"$BOARD/ours.pem\""
expect_notify_test "plain text" '^ok$' 'smtp = "10.0.0.10"' "$from" "$to"
expect_notify_test "STARTTLS" '^ok$' 'smtp = "10.0.0.10:587"' "$from" "$to" "${account[@]}" "$trust"
expect_notify_test "implicit TLS" '^ok$' 'smtp = "10.0.0.10:465"' "$from" "$to" "${account[@]}" "$trust"
expect_notify_test "a wrong password" '^login: 535' 'smtp = "10.0.0.10:587"' "$from" "$to" 'user = "lvs"' "password_file = \"$BOARD/wrong\"" "$trust"
expect_notify_test "an unknown CA" 'UnknownIssuer|unknown issuer' 'smtp = "10.0.0.10:587"' "$from" "$to" "${account[@]}" "ca = \"$BOARD/theirs.pem\""
expect_notify_test "no STARTTLS" 'does not offer STARTTLS' 'smtp = "10.0.0.10:25"' "$from" "$to" "${account[@]}" "$trust"
expect_notify_test "a closed port" 'refused' 'smtp = "10.0.0.10:26"' "$from" "$to" "$trust"
expect_eq "copies for each recipient" "$(copies ops) $(copies oncall)" "3 3"

# A server with eight addresses that greets after 5 s, which is more than an eighth of the timeout.
on r3 socat TCP-LISTEN:2525,fork,reuseaddr SYSTEM:'sleep 5; exec socat - TCP\:10.0.0.10\:25' &
for n in 1 2 3 4 5 6 7 8; do echo "127.0.0.$n slow.example.org"; done >"$SCRATCH/hosts"
printf '%s\n' 'roles = ["witness"]' 'address = "10.0.0.23"' '[[notify]]' 'smtp = "slow.example.org:2525"' 'tls = "none"' "$from" 'to = ["late@example.org"]' >"$SCRATCH/slow.toml"
expect "a slow greeting" show_output on r3 unshare -m sh -c "mount --bind $SCRATCH/hosts /etc/hosts && lvs-agent --config $SCRATCH/slow.toml notify test"
kill $!

expect "the cluster serves" wait_until 20 serves
setting r1 '[[notify]]' 'smtp = "10.0.0.10"' "$from" "${account[@]}" "$trust" 'kinds = ["server-down"]' \
  'to = ["gone@example.org", "first@example.org", "grey@example.org"]'
echo '/^grey@/ 450 greylisted' >>$POSTFIX/recipients
on c postfix -c $POSTFIX/etc reload
restart r1
expect "the cluster serves again" wait_until 20 serves
crash-web r3
expect "the mail names the server" wait_until 15 has_mail '^Subject: \[lvs-agent\] server-down: http/r3'
expect "status names the deferred recipient" wait_until 5 problem r1 'cannot notify smtp 10.0.0.10:587: recipient grey@example.org: 450'
sed -i /grey/d $POSTFIX/recipients
on c postfix -c $POSTFIX/etc reload
expect "status names the rejected recipient" wait_until 30 problem r1 'recipient gone@example.org: 550'
expect_eq "copies for the other two" "$(copies first) $(copies grey)" "1 1"
expect "no password is logged" not grep -q SECRET "$LVS_LAB_LOG"/*.agent.log
