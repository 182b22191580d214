#!/bin/bash
# The Ansible role sets up a pair as its README says. Under traffic, it previews and reloads changes,
# survives bad files and a reinstalled node, and upgrades the standby first. It prints no secret.
# lab: --cluster none --real-servers 1 --memory 3072 --timeout 1800 --packages ansible-playbook:ansible-core,/usr/lib/python3/dist-packages/apt:python3-apt,strip:binutils -- each task starts Python
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/systemd.sh"
. "$(dirname "$0")/../../lib/package.sh"
. "$(dirname "$0")/../../lib/pair.sh"
. "$(dirname "$0")/../../lib/ansible.sh"

INVENTORY=pair/hosts.yml
for host in d1 d2; do boot_node $host && own_web $host; done
eval "$(grep -m 1 '^(umask.*enrol.secret' roles/lvs_agent/README.md)"
enrol_secret=$(<pair/enrol.secret) || give_up "the README creates no secret"

# Every secret begins with "hush". The files have Windows line ends.
echo vault-password >vault-password
export ANSIBLE_VAULT_PASSWORD_FILE=$ANSIBLE/vault-password
mkdir -p pair/group_vars/all
printf '#!/bin/sh\nexit 0\n' >always
cat >pair/group_vars/all/files.yml <<END
lvs_agent_scripts: [always]
lvs_agent_secrets:
  check-secrets/token: hush-file
END
settings=pair/group_vars/all/settings.yml
cat >$settings <<END
lvs_agent_settings:
  track: [{name: always, type: script, script: always, args: [hush-argument], weight: -50}]
  notify: [{url: "{{ receiver }}", kinds: [server-down]}]
$(ansible_tool vault encrypt_string --name receiver http://127.0.0.1/hush-url 2>/dev/null)
END
sed -i 's|path = "/"|&, headers = { Authorization = "hush-header", X-Token = { file = "token" } }|' pair/cluster.toml
sed -i 's/$/\r/' always pair/cluster.toml pair/hosts.yml
has_metrics() { on "$1" curl -sf -o /dev/null http://127.0.0.1:7480/metrics; }

echo "== Check mode before the installation"
expect "the preview succeeds" play setup.yml --check
expect "it shows agent.toml" printed '\+ enrol = .*10.0.0.11.*10.0.0.12'
expect "it shows the VIP" printed 'addresses = .*10.0.0.100'
expect "it has left nothing behind" inside d1 sh -c '! ls /var/cache/lvs-agent* /etc/lvs-agent/* 2>&1 | grep ^/'

echo "== Set-up"
play setup.yml || give_up "the set-up fails"
expect "the pair serves when the play ends" serves_client
expect "the script passes on both nodes" wait_until 5 eval '[ "$(query d1 "[.nodes[].tracks.always.state] | unique[]")" = passing ]'
expect_eq "the private files" "$(inside d2 find /etc/lvs-agent -type f -perm 600 -printf '%P\n' | sort | xargs)" "agent.toml check-secrets/token cluster.toml enrol.secret"
expect "the pair is formed from files" grep 'cluster file: already in force' <(debian d2 lvs-agent reload)
# lb1 has the higher priority.
wait_until 30 holds d1 || give_up "lb1 is not active"

clients_begin
echo "== The same again"
before=$(state d1 d2)
expect "the second run succeeds" play setup.yml
expect_eq "changed tasks" "$(changes)" "lb1=0 lb2=0"
expect_state "$before" d1 d2

echo "== A changed setting and a changed weight"
# The script and the secret stay on the nodes, and each further play is faster without them.
mv pair/group_vars/all/files.yml .
sed -i 's/hush-argument/hush-other/; /^lvs_agent_settings:/a\  scripts: {user: lvs-check}\n  http: {listen: "127.0.0.1:7480"}' $settings
sed -i 's/weight = 2/weight = 3/; s/hush-header/hush-changed/' pair/cluster.toml
expect "the preview succeeds" play setup.yml --check --limit lb1
expect "it shows the setting" printed '\+ http = .*7480'
expect "it shows the plan" printed 'server proxy/lb1: weight 2 -> 3'
expect_state "$before" d1 d2
# Without its first line, the file is not the role's.
inside d2 sed -i 1d /etc/lvs-agent/agent.toml
play_fails "a hand-written agent.toml" 'settings that would be lost' setup.yml --limit lb2
guards=$(both property MainPID)
expect "the run with consent succeeds" play setup.yml -e lvs_agent_replace_settings=true
expect "the hand-written file is kept" inside d2 sh -c 'grep -q ^track /etc/lvs-agent/agent.toml.*~'
expect "a handler has reloaded the agents" printed 'RUNNING HANDLER.*Reload lvs-agent'
expect "both have the setting" both has_metrics
expect_eq "the guards" "$(both property MainPID)" "$guards"
expect "the weight is in force" grep 'weight = 3' <(debian d2 lvs-agent export)
expect "the directors have the file" both inside grep -q 'weight = 3' /etc/lvs-agent/cluster.toml

echo "== Mistakes, after a run that was interrupted before its handler"
before=$(state d1 d2)
debian d1 sh -c 'cd /etc/lvs-agent && cp agent.toml /tmp && sed -i "/^http = /d" agent.toml && lvs-agent reload && cp /tmp/agent.toml .'
expect "the setting is not loaded" not has_metrics d1
cp pair/cluster.toml good.toml
sed -i 's/^port = 80/port = 8080/' pair/cluster.toml
play_fails "a wrong port" 'stops answering' setup.yml --limit lb1
expect "that run has loaded the setting" has_metrics d1
sed 's/"hush-changed"/"hush-changed/' good.toml >pair/cluster.toml
play_fails "a syntax error beside a secret" ':16:[0-9]+:' setup.yml --limit lb1
cp good.toml pair/cluster.toml
play_fails "a setting that the agent refuses" 'no-such-user' setup.yml --limit lb2 -e '{"lvs_agent_settings": {"scripts": {"user": "no-such-user"}}}'
sed 's/^  become: true/&\n  serial: 1/' setup.yml >serial.yml
play_fails "serial" 'no `serial`' serial.yml
expect_state "$before" d1 d2

echo "== An upgrade, where policy-rc.d keeps the package from restarting lb2"
build_newer_package
inside d2 sh -c 'printf "#!/bin/sh\nexit 101\n" >/usr/sbin/policy-rc.d && chmod +x /usr/sbin/policy-rc.d'
expect "lb1 is active" holds d1
expect "the upgrade succeeds" play upgrade.yml -e lvs_agent_package=newer.deb
expect_eq "the order" "$(upgraded)" "lb2 lb1"
expect_eq "workers and guards" "$(both query '.version, .guard_version' | sort -u)" "$NEWER"
clients_end "changes, mistakes and upgrade"

echo "== The first node is reinstalled"
id=$(query d2 .cluster.id)
reinstall d1
clients_begin
expect "the run succeeds" play setup.yml --limit lb1 -e lvs_agent_package=newer.deb -e @files.yml
expect_eq "the clusters" "$(both query .cluster.id | xargs)" "$id $id"
expect "lb1 has its files again" grep 'cluster file: already in force' <(debian d1 lvs-agent reload)
clients_end "the rebuild"

expect "the plays were verbose" grep -q 'SSH: EXEC' "$PLAYS"
expect "they printed no secret" not grep -m 3 -o -F -e hush- -e "$enrol_secret" "$PLAYS"
