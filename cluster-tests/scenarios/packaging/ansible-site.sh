#!/bin/bash
# The Ansible role sets up an LVS site from a .deb and an .rpm. Under traffic, it adds a server, rolls
# a bad file back and deploys. It never creates a second cluster, and prints no token.
# lab: --cluster none --memory 4096 --timeout 1800 --packages ansible-playbook:ansible-core,/usr/lib/python3/dist-packages/apt:python3-apt,rpmbuild:rpm,dnf:dnf,strip:binutils -- each task starts Python
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/systemd.sh"
. "$(dirname "$0")/../../lib/package.sh"
. "$(dirname "$0")/../../lib/ansible.sh"

INVENTORY=site/hosts.yml
pack rpm "$agent" rpm && mv "$SCRATCH"/rpm/*.rpm lvs-agent.rpm || give_up "the RPM was not built"
for host in d1 d2 r1 r3; do boot_node $host; done
boot_node r2 red_hat
mkdir site/host_vars
echo 'lvs_agent_package: lvs-agent.rpm' >site/host_vars/web2.yml
in_service() { local server && held && for server in "$@"; do both sends_to "$server" || return; done; }

echo "== Set-up"
play setup.yml || give_up "the set-up fails"
expect_eq members "$(query d2 '[.nodes[] | .name + ":" + .roles[0]] | join(" ")')" "lb1:director lb2:director web1:real-server web2:real-server"
expect "the site serves when the play ends" in_service r1 r2
expect_eq "tokens that are left" "$(debian d1 lvs-agent token list --json | jq length)" 0

clients_begin
echo "== The same again"
before=$(state d1 d2 r1 r2)
expect "the second run succeeds" play setup.yml
expect_eq "changed tasks" "$(changes)" "lb1=0 lb2=0 web1=0 web2=0"
expect_state "$before" d1 d2 r1 r2

echo "== A new server, and a first script for web1, while Ansible cannot reach the first director"
shut_ansible_out d1
sed -i '/web2:/a\        web3: {ansible_host: 10.0.0.23}' $INVENTORY
printf '#!/bin/sh\nexit 0\n' >always
echo 'lvs_agent_scripts: [always]' >site/host_vars/web1.yml
guard=$(property r1 MainPID)
expect "one run succeeds" play setup.yml --limit web1,web3
expect "web3 gets clients" in_service r1 r2 r3
expect "web1 was restarted for its script" [ "$(property r1 MainPID)" != "$guard" ]

echo "== A rolling deploy, likewise"
# The deploy command asks this function to restart the web server, and waits until it has stopped.
mkfifo /var/lib/deploy /var/lib/stopped
restart_on_request() {
  local name host _
  for _ in 1 2; do
    read -r name </var/lib/deploy && host=${HOST[$name]}
    on "$(holder)" ipvsadm -Ln | awk -v server="$(address "$host"):80" -v name="$name" '$2 == server { print name, "weight", $4, "open", $5 }'
    crash-web "$host" >&2 && echo >/var/lib/stopped
    sleep 3 && start-web "$host" >&2
  done
}
start restarts restart_on_request
# These connections last until some seconds after the first drain.
start long on c probe tcp "$VIP:80" --connections 6 --every 500 --for 600
(wait_until 120 eval 'not sends_to d1 r1' && sleep 5 && end long) &
play deploy.yml --limit web1,web2 -e '{"deploy_command": "sh -c \"echo {{ inventory_hostname }} >/var/lib/deploy; cat /var/lib/stopped\""}' || give_up "the deploy fails"
collect restarts
expect_eq "the servers when they were stopped" "$(xargs <<<"$LINE")" "web1 weight 0 open 0 web2 weight 0 open 0"
collect long
expect_eq "connections that lasted" "$(value alive "$LINE")" 6
expect "the servers are back" in_service r1 r2 r3
let_ansible_in d1
clients_end "a new server and a deploy"

echo "== A check on a wrong port, while web3 is down"
# Only the verification can find this mistake.
cp site/cluster.toml.j2 good.toml
inside r3 systemctl stop lvs-agent
exported=$(debian d1 lvs-agent export | grep -v '^#')
sed -i 's|path = "/"|&, port = 81|' site/cluster.toml.j2
play_fails "the file" 'failed verification and was rolled back' setup.yml --limit lb1
expect "the configuration is back" [ "$(debian d1 lvs-agent export | grep -v '^#')" = "$exported" ]
expect "the site serves" serves_client
cp good.toml site/cluster.toml.j2

echo "== The first director is reinstalled, and Ansible cannot reach the second"
id=$(query d2 .cluster.id)
inside r3 systemctl start lvs-agent
wait_until 30 in_service r1 r2 r3 || give_up "the servers do not return"
clients_begin
reinstall d1
shut_ansible_out d2
play_fails "that" 'No director with a quorum responds' setup.yml --limit directors
expect_eq "the cluster of lb1" "$(query d1 .cluster)" null

echo "== It is reinstalled together with a server"
let_ansible_in d2
reinstall r3
wait_until 30 eval '[ "$(query d2 "[.nodes[] | select(.reachable | not)] | length")" = 2 ]' || give_up "the cluster does not miss them"
expect "one run succeeds" play setup.yml --limit lb1,web3
expect_eq "their clusters" "$(query d1 .cluster.id) $(query r3 .cluster.id)" "$id $id"
expect "all servers get clients" wait_until 10 in_service r1 r2 r3
clients_end "the rebuild"

expect "the plays were verbose" grep -q 'SSH: EXEC' "$PLAYS"
expect "they printed no token" not grep -m 3 -o 'lvs1_[a-z0-9]\{4\}' "$PLAYS"
