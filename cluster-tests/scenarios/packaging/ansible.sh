#!/bin/bash
# The playbooks of examples/ansible install a .deb or an .rpm, form a cluster, change nothing on a
# second run, and deploy without a failed request.
# lab: --cluster none --memory 3072 --timeout 900 --packages ansible-playbook:ansible-core,/usr/lib/python3/dist-packages/apt:python3-apt,rpmbuild:rpm,dnf:dnf,strip:binutils -- each task starts Python
. "$(dirname "$0")/../lib.sh"
. "$(dirname "$0")/../lib/systemd.sh"
. "$(dirname "$0")/../lib/package.sh"

examples=$project/examples/ansible
declare -A HOST=([lb1]=d1 [lb2]=d2 [web1]=r1 [web2]=r2)
build_package lvs-agent "$project" "$agent"
pack rpm "$agent" rpm && mv "$SCRATCH"/rpm/*.rpm "$SCRATCH/lvs-agent.rpm" || give_up "the RPM was not built"
mkdir -p /var/lib/apt/lists/partial "$SCRATCH/pids"
for name in "${!HOST[@]}"; do
  host=${HOST[$name]}
  if [ "$name" = web2 ]; then boot_red_hat "$host"; else boot_debian "$host" && inside "$host" mount -t tmpfs cache /var/cache; fi || give_up "$host does not boot"
  echo "${INIT[$host]}" >"$SCRATCH/pids/$name"
done

# Stands in for ssh, whose last two arguments are the host and the command.
cat >"$SCRATCH/ssh" <<SSH
#!/bin/bash
exec nsenter -t "\$(<"$SCRATCH/pids/\${*: -2:1}")" -m -p -n -u env PATH=/usr/sbin:/usr/bin:/sbin:/bin sh -c "\${*: -1}"
SSH
chmod +x "$SCRATCH/ssh"
cat >"$SCRATCH/ansible.cfg" <<CONFIG
[defaults]
interpreter_python = /usr/bin/python3
remote_user = root
remote_tmp = /tmp/ansible
internal_poll_interval = 0.05
[ssh_connection]
ssh_executable = $SCRATCH/ssh
ssh_args =
transfer_method = piped
pipelining = true
CONFIG
play() { # PLAYBOOK OPTION…
  show_output env HOME="$SCRATCH" LC_ALL=C.UTF-8 ANSIBLE_CONFIG="$SCRATCH/ansible.cfg" \
    ansible-playbook -i "$examples/inventory.ini" "$examples/$1" -e "lvs_package=$SCRATCH/lvs-agent.{{ 'rpm' if inventory_hostname == 'web2' else 'deb' }}" "${@:2}" </dev/null
}
# Prints the number of changed tasks of each host in the last run.
changes() { sed -n 's/^\([a-z0-9]*\) *: ok=.* changed=\([0-9]*\) .*/\1=\2/p' "$SCRATCH/last-output" | xargs; }
cluster() { debian d2 lvs-agent status --json | jq -r "$1"; }
in_service() { held && both sends_to r1 && both sends_to r2; }
state() { cluster '.cluster.id, .cluster.revision, .vips[0].epoch' && for host in d1 d2 r1 r2; do property $host MainPID; done; }

echo "== Set-up"
play setup.yml || give_up "the set-up fails"
expect_eq "changed tasks" "$(changes)" "lb1=5 lb2=5 web1=5 web2=5"
expect_eq members "$(cluster '[.nodes[] | .name + ":" + .roles[0]] | join(" ")')" "lb1:director lb2:director web1:real-server web2:real-server"
expect "the cluster serves" wait_until 30 in_service

echo "== The same again"
before=$(state)
expect "the second run succeeds" play setup.yml
expect_eq "changed tasks" "$(changes)" "lb1=0 lb2=0 web1=0 web2=0"
expect_eq "cluster, revision, epoch and processes" "$(state | xargs)" "$(xargs <<<"$before")"

echo "== A rolling deploy"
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
start probe on c probe http "http://$VIP/" --every 100 --for 600
# Each server has a connection that lasts until some seconds after the first drain.
start long on c probe tcp "$VIP:80" --connections 4 --every 500 --for 600
(wait_until 120 eval 'not sends_to d1 r1' && sleep 5 && end long) &
play deploy.yml -e '{"deploy_command": "sh -c \"echo {{ inventory_hostname }} >/var/lib/deploy; cat /var/lib/stopped\""}' || give_up "the deploy fails"
collect restarts
expect_eq "the servers when they were stopped" "$(xargs <<<"$LINE")" "web1 weight 0 open 0 web2 weight 0 open 0"
end probe && collect probe
expect_eq "failed requests" "$(value failed "$LINE")" 0
collect long
expect_eq "connections that lasted" "$(value alive "$LINE")" 4
expect "both servers are back" wait_until 5 in_service
