#!/bin/bash
# Follows docs/from-keepalived.md under systemd, with the page's own files and commands: the import
# gives the page's cluster file, both directors are taken over and then move to a lease, and clients
# notice nothing. In between, one takeover is undone.
# lab: --cluster none -- boots systemd on two hosts
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/open.sh"
. "$(dirname "$0")/../../lib/systemd.sh"
. "$(dirname "$0")/../../lib/takeover.sh"

PAGES=("$(dirname "$0")"/../../../docs/{from-keepalived,import}.md)
# block FIRST_LINE: prints the code block that starts with this line.
block() { awk -v first="$1" '$0 == first { found = 1 } found && /^```/ { exit } found' "${PAGES[@]}"; }
# follow HOST FIRST_LINE: runs such a block on the host, with the real token.
follow() {
  block "$2" | sed "s/lvs1_\.\.\./${TOKEN:-}/" >"$SCRATCH/commands"
  [ -s "$SCRATCH/commands" ] && show_output inside "$1" env PATH="/run/lvs:$PATH" sh -exc "cd /tmp; $(cat "$SCRATCH/commands")"
}
units() { inside "$1" sh -c 'for unit in keepalived lvs-agent; do systemctl is-active $unit; systemctl is-enabled $unit; done' | xargs; }
mode_is() { [ "$(status r1 '.vips[0] | "\(.mode) \(.holder)"')" = "$1" ]; }

block '# keepalived.conf' >"$SCRATCH/lb1.conf"
sed 's/lb1/lb2/; s/state MASTER/state BACKUP/; s/priority 150/priority 100/' "$SCRATCH/lb1.conf" >"$SCRATCH/lb2.conf"
block '# cluster.toml' >"$SCRATCH/page.toml"
(cd "$SCRATCH" && block '# on any machine' | sh -ex) || give_up "the import fails"
expect "the page shows the imported file" diff <(grep -vE '^ *(#|$)' "$SCRATCH/page.toml") <(grep -vE '^ *(#|$)' "$SCRATCH/cluster.toml")

direct_routing "$VIP"
for n in 1 2; do
  on d$n rm /etc/lvs-agent/agent.toml
  boot d$n 2>/dev/null || give_up "systemd does not run on d$n: $(tail "$SCRATCH/systemd.d$n.log")"
  # The hosts share /etc. With Restart=always, a killed keepalived must still stay down.
  inside d$n sh -ec "hostname lb$n
    for dir in /etc/systemd/system /etc/keepalived /etc/init.d; do mount -t tmpfs private \$dir; done
    cat >/etc/keepalived/keepalived.conf
    mkdir /etc/systemd/system/keepalived.service.d
    printf '[Unit]\nDefaultDependencies=no\n[Service]\nRestart=always\n' >/etc/systemd/system/keepalived.service.d/lab.conf
    systemctl daemon-reload && systemctl enable --now keepalived" <"$SCRATCH/lb$n.conf" || give_up "keepalived does not start"
done
POLL=0.5 wait_until 20 eval 'holds d1 && sends_to d1 r1 && sends_to d1 r2' || give_up "keepalived does not serve"
sleep 2
STATE=$(forwarding_state d1)
clients_start "$VIP:80"

follow d2 '# on lb2, the BACKUP' || give_up "the BACKUP is not taken over: $(inside d2 tail /run/lvs/log)"
TOKEN=$(grep -oE 'lvs1_[^ ]+' "$SCRATCH/last-output")
follow d1 '# on lb1, the MASTER' || give_up "the MASTER is not taken over: $(inside d1 tail /run/lvs/log)"
for host in d1 d2; do expect_eq "units on $host" "$(units $host)" "inactive disabled active enabled"; done
expect "d1 has the same table and addresses" diff <(echo "$STATE") <(forwarding_state d1)
expect "the cluster has the page's file" show_output inside d1 /run/lvs/lvs-agent plan --exit-code - <"$SCRATCH/page.toml"
clients_unharmed takeover

opened "$VIP:80"
expect "the takeover is undone" follow d1 '# on each director, to go back'
expect_eq "units after the undo" "$(units d1)" "active enabled inactive disabled"
# A director that leaves makes the tokens invalid.
TOKEN=$(inside d2 /run/lvs/lvs-agent token create --roles director,witness --uses 2 --json | jq -r .token)
expect "the MASTER is taken over again" follow d1 '# on lb1, the MASTER'
survived undo 300

set_roles r1 witness && start-agent r1 && wait_until 10 answers r1
expect "a third node joins" show_output on r1 sh -exc "$(block '# on a third machine' | sed "/configure/d; s/lvs1_\.\.\./$TOKEN/")"
three_vote() { [ "$(status r1 '.cluster.voters | length')" = 3 ]; }
POLL=1 wait_until 60 three_vote || give_up "three nodes do not vote"
clients_start "$VIP:80"
expect "[vip.vrrp] is removed" follow d1 '# on a director'
sleep 3
expect "lb1 holds the lease" mode_is "lease lb1"
clients_unharmed lease
refused "an undo without VRRP" "no longer uses VRRP" inside d1 /run/lvs/lvs-agent takeover --undo
