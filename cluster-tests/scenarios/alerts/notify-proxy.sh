#!/bin/bash
# Webhooks reach their receivers through tinyproxy, by agent.toml or by the environment, and its
# password stays secret.
# lab: --packages tinyproxy:tinyproxy-bin,socat:socat,nft:nftables,json_pp:perl
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/notify.sh"

start_mock
{ ca ours && ca theirs && certificate right ours 10.0.0.10; } 2>/dev/null || give_up "openssl makes no certificates"
start tls on c socat -r $BOARD/tunnelled "OPENSSL-LISTEN:8443,fork,reuseaddr,verify=0,cert=$BOARD/right.pem,key=$BOARD/right.key" TCP:10.0.0.10:8080 2>/dev/null
printf '%s\n' 'Port 3128' 'Listen 10.0.0.10' 'BasicAuth lvs PROXYSECRET' >$BOARD/tinyproxy.conf
start proxy on c tinyproxy -d -c $BOARD/tinyproxy.conf
wait_until 5 listens 3128 && wait_until 5 listens 8443 || give_up "the proxy does not start"
on c nft 'add table ip fw; add chain ip fw in { type filter hook input priority 0; }; add rule ip fw in iifname eth0 tcp dport { 8080, 8443 } reject with tcp reset'

PROXY=http://lvs:PROXY%53ECRET@10.0.0.10:3128
http="url = \"$MOCK/plain\"" https='url = "https://10.0.0.10:8443/plain"' trust="ca = \"$BOARD/ours.pem\""
through='^through the proxy 10.0.0.10:3128: ' direct='^connection refused'
expect_notify_test "no proxy" "$direct" "$http"
expect_notify_test "HTTP" '^ok$' "$http" "proxy = \"$PROXY\""
expect_notify_test "HTTPS" '^ok$' "$https" "$trust" "proxy = \"$PROXY\""
expect_notify_test "an unknown CA" "${through}TLS" "$https" "ca = \"$BOARD/theirs.pem\"" "proxy = \"$PROXY\""
expect_notify_test "no password" "${through}CONNECT: status 407" "$https" "$trust" 'proxy = "10.0.0.10:3128"'
expect_notify_test "a dead proxy" 'proxy 10.0.0.10:3129: connection refused' "$http" 'proxy = "10.0.0.10:3129"'
http_proxy=$PROXY expect_notify_test http_proxy '^ok$' "$http"
http_proxy=$PROXY expect_notify_test "proxy = none" "$direct" "$http" 'proxy = "none"'
http_proxy=$PROXY NO_PROXY=example.org,10.0.0.0/24 expect_notify_test NO_PROXY "$direct" "$http"

expect "the cluster serves" wait_until 20 serves
setting r1 '[[notify]]' "$https" "$trust" '[[notify]]' "$http" 'proxy = "lvs:WRONGSECRET@10.0.0.10:3128"'
HTTPS_PROXY=$PROXY restart r1
expect "the cluster serves again" wait_until 20 serves
crash-web r3
expect "the running agent uses HTTPS_PROXY" wait_until 20 has_accepted plain 'server-down'
expect "status names the proxy that refuses" wait_until 10 problem d1 'through the proxy 10.0.0.10:3128: status 40[17]'
expect_eq "proxy headers inside the tunnel" "$(grep -ci proxy-auth $BOARD/tunnelled)" 0
expect_eq "passwords in logs and status" "$({ cat "$LVS_LAB_LOG"/*.agent.log && status r1 .; } | grep -c ECRET)" 0
end tls proxy
stop_mock
