#!/bin/bash
# Runs every command of docs/getting-started.md in order, under systemd and
# with a real nginx. The samples appear in the output, and the client is served through both faults.
# lab: --cluster none --memory 2048 --packages nginx:nginx -- boots systemd on five hosts, each with a copy of the agent
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/systemd.sh"

PAGE=$SCRATCH/tutorial.md
cat "$(dirname "$0")"/../../../docs/getting-started.md >"$PAGE"
declare -A HOST=([lb1]=d1 [lb2]=d2 [web1]=r1 [web2]=r2 [web3]=r3)
# block LANGUAGE N: prints the page's Nth code block in that language.
block() { awk -v fence="\`\`\`$1" -v n="$2" '/^```/ { inside = $0 == fence && ++count == n; next } inside' "$PAGE"; }
# The page tells the reader to swap the directors' names if lb1 is active.
SWAP=''
STEP=0
next_block() { STEP=$((STEP + 1)) && COMMANDS=$(block sh $STEP | sed "$SWAP"); }
# The packages are installed already. That of nginx starts its service.
APT='apt() { case $* in *nginx) systemctl start nginx ;; esac; }'
# follow WORDS: runs the next block, which must contain WORDS, on the hosts in its first line.
follow() {
  local name token
  next_block && grep -qF -- "$1" <<<"$COMMANDS" || give_up "block $STEP of the page lacks '$1'"
  for name in $(head -n 1 <<<"$COMMANDS" | grep -oE '(lb|web)[0-9]'); do
    case $name in lb*) token=${TOKENS[0]:-} ;; *) token=${TOKENS[1]:-} ;; esac
    run "$name" "${COMMANDS/lvs1_.../$token}" || give_up "block $STEP fails on $name"
  done
}
run() {
  show_output inside "${HOST[$1]}" env PATH="/run/lvs:$PATH" sh -ec "$APT; cd /tmp; $2" &&
    cat "$SCRATCH/last-output" >>"$SCRATCH/said"
}
# answered SECONDS: the client's distinct lines during that time.
answered() { local from && from=$(wc -l <"$SCRATCH/client") && sleep "$1" && tail -n +$((from + 1)) "$SCRATCH/client" | sort -u | xargs; }

# start_machine NAME [UNIT]
start_machine() {
  local host=${HOST[$1]}
  on "$host" ip route replace default via "$(address c)"
  boot "$host" "${2:-}" 2>/dev/null || give_up "systemd does not run on $1: $(tail "$SCRATCH/systemd.$host.log")"
  # The hosts share /etc and /var.
  inside "$host" sh -ec "hostname $1
    for dir in /etc/systemd/system /etc/init.d /var/www/html /var/lib/nginx /var/log/nginx; do
      mkdir -p \$dir && mount -t tmpfs -o mode=755 private \$dir
    done
    mkdir /etc/systemd/system/nginx.service.d
    printf '[Unit]\nDefaultDependencies=no\n' >/etc/systemd/system/nginx.service.d/lab.conf
    systemctl daemon-reload" || give_up "$1 is not prepared"
}
for host in r1 r2 r3; do crash-web $host; done
for name in "${!HOST[@]}"; do
  on "${HOST[$name]}" sh -c 'cat >/etc/lvs-agent/agent.toml' <"$(dirname "$0")/../../../scripts/packaging/debian/agent.toml"
  start_machine "$name"
done

follow 'lvs-agent doctor'
follow '--roles director'
follow '--roles real-server'
follow 'lvs-agent init'
mapfile -t TOKENS < <(grep -oE 'lvs1_[^ ]+' "$SCRATCH/last-output")
follow 'lvs-agent join'
expect_eq "tokens that still admit a director" "$(inside d1 /run/lvs/lvs-agent token list --json | jq 'map(select(.roles | index("director"))) | length')" 0
block toml 1 | inside d1 sh -c 'cat >/tmp/cluster.toml'
follow 'lvs-agent apply'

next_block && grep -q '^# on the client' <<<"$COMMANDS" || give_up "block $STEP is not the client's"
on c sh -c "$COMMANDS" >"$SCRATCH/client" 2>&1 &
CLIENT=$!
sleep 1
expect_eq "the client's answers" "$(answered 8)" "web1 web2 web3"

follow 'systemctl stop nginx'
expect "explain gives the reason" grep -qE '(nothing|no process) listens' "$SCRATCH/last-output"
expect_eq "answers without web1" "$(answered 5)" "web2 web3"
follow 'systemctl start nginx'
expect "web1 returns" wait_until 15 both sends_to r1

follow 'apply --verify'
share=$(on c curl -s -H 'Connection: close' "http://$VIP/?[1-100]" | grep -c web1)
expect "web1 gets half of the requests ($share%)" test "$share" -ge 45 -a "$share" -le 55
follow 'lvs-agent reload'
shows_page() { on d1 curl -sf "$(grep -o 'http://localhost[0-9:/]*' "$PAGE")" | grep -q '<title>'; }
expect "lb1 serves the web page" wait_until 5 shows_page

active=lb2 standby=lb1
holds d2 || active=lb1 standby=lb2 SWAP='s/lb1/lb0/g; s/lb2/lb1/g; s/lb0/lb2/g'
# The hosts share one kernel, so the lab cuts the power instead.
next_block
expect_eq "the crash" "$(xargs <<<"$COMMANDS")" "# on $active reboot -ff"
FROM=$(wc -l <"$SCRATCH/client")
save_unit_log "${HOST[$active]}"
power-off "${HOST[$active]}"
follow 'lvs-agent events'
expect "$standby has the VIP" holds "${HOST[$standby]}"
expect_eq "answers after the crash" "$(answered 8)" "web1 web2 web3"

power-on "${HOST[$active]}" && start_machine $active lvs-agent.service
follow 'lvs-agent switchover'
expect "$active has the VIP again" wait_until 2 holds "${HOST[$active]}"
expect_eq "answers after the switchover" "$(answered 8)" "web1 web2 web3"
kill $CLIENT
expect_eq "failed requests since the crash" "$(tail -n +$((FROM + 1)) "$SCRATCH/client" | grep -vc '^web[123]$')" 0
expect_eq "blocks that were run" $STEP "$(grep -c '^```sh' "$PAGE")"

# Samples may differ in spacing, in numbers such as times, and in which node has which part.
shape() { sed -E 's/[0-9]+(\.[0-9]+)?(m?s\b)?/N/g; s/ +/ /g; s/^ | $//g; /^$/d'; }
shape <"$SCRATCH/said" >"$SCRATCH/printed"
for n in $(seq "$(grep -c '^```text' "$PAGE")"); do
  expect_eq "lines of sample $n that were not printed" "$(block text "$n" | shape | grep -vxFf "$SCRATCH/printed")" ""
done
