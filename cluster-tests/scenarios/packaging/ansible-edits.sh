#!/bin/bash
# The Ansible role keeps a labelled server in its pool through a reinstallation, stops a bad deploy to
# it, drains a director that stops being a server, and hides a faulty template.
# lab: --cluster none --memory 3072 --timeout 1800 --packages ansible-playbook:ansible-core,/usr/lib/python3/dist-packages/apt:python3-apt,strip:binutils -- each task starts Python
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/systemd.sh"
. "$(dirname "$0")/../../lib/package.sh"
. "$(dirname "$0")/../../lib/pair.sh"
. "$(dirname "$0")/../../lib/ansible.sh"

INVENTORY=site/hosts.yml
for host in d1 r1 r2; do boot_node $host; done
own_web d1
inventory() { # REAL-SERVER…
  cat >$INVENTORY <<END
all:
  vars: {lvs_agent_package: lvs-agent.deb, lvs_agent_cluster_file: site/cluster.toml.j2, lvs_agent_strict: false, lvs_agent_address: "{{ ansible_host }}"}
  hosts: {lb1: {ansible_host: 10.0.0.11}, web1: {ansible_host: 10.0.0.21}, web2: {ansible_host: 10.0.0.22}}
  children: {directors: {hosts: {lb1: }}, real_servers: {hosts: {$(printf '%s: , ' "$@")}}}
END
}
inventory lb1 web1 web2
cat >site/cluster.toml.j2 <<END
vip = [{ name = "web", addresses = ["$VIP"], interface = "eth0" }]
pool = [{ name = "web", select = { role = "web" } }]
[[service]]
name = "http"
vip = "web"
port = 80
pool = "web"
check = { type = "http", path = "/", headers = { Authorization = "hush-header" } }
server = [{ name = "web2", address = "10.0.0.22" }{% if 'lb1' in groups.real_servers %}, { name = "lb1", address = "10.0.0.11" }{% endif %}]
END
play setup.yml || give_up "the set-up fails"
debian d1 lvs-agent node label web1 role=web --yes >/dev/null
wait_until 20 sends_to d1 r1 || give_up "the pool does not select web1"

echo "== A faulty template"
cp site/cluster.toml.j2 good.j2
echo '{% for host in groups.all %}' >>site/cluster.toml.j2
play_fails "it" 'its template has an error' setup.yml --limit web2
expect "no secret is printed" not grep -m 3 hush "$PLAYS"
cp good.j2 site/cluster.toml.j2

echo "== web1 is reinstalled, and lb1 stops being a server"
reinstall r1
wait_until 30 eval '[ "$(query d1 "[.nodes[] | select(.reachable | not)] | length")" = 1 ]' || give_up "the cluster does not miss web1"
inventory web1 web2
expect "one run succeeds" play setup.yml --limit lb1,web1
expect "lb1 was drained first" grep -q '^changed: .lb1' <(sed -n '/^TASK.*Drain the node/,/^TASK/p' "$SCRATCH/last-output")
expect "web1 gets clients again" wait_until 20 sends_to d1 r1

echo "== A deploy that breaks web1"
mkfifo /var/lib/deploy /var/lib/stopped
(read -r _ </var/lib/deploy && crash-web r1 && echo >/var/lib/stopped) &
play_fails "that" 'not back in rotation' deploy.yml --limit web1,web2 -e '{"deploy_command": "sh -c \"echo >/var/lib/deploy; cat /var/lib/stopped\""}'
expect "web2 was left alone" sends_to d1 r2
