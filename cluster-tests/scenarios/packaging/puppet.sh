#!/bin/bash
# Debian's Puppet sets up a pair under systemd with the class of examples/puppet: a package, files and
# a service. It then edits both files without moving the VIP, and a further run changes nothing.
# lab: --cluster none --real-servers 1 --memory 2048 --timeout 900 --packages puppet:puppet-agent,strip:binutils -- each run starts Ruby
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/systemd.sh"
. "$(dirname "$0")/../../lib/package.sh"
. "$(dirname "$0")/../../lib/pair.sh"
. "$(dirname "$0")/../../lib/enrol.sh"

class=$project/examples/puppet/lvs_agent.pp
expect "the class has no exec" not grep -qw exec "$class"
build_package lvs-agent "$project" "$agent"
for host in d1 d2; do
  boot_debian $host || give_up "$host does not boot"
  # The hosts share /etc.
  inside $host sh -c 'mount -t tmpfs units /etc/systemd/system && cat >/tmp/lvs-agent.deb' <"$SCRATCH/lvs-agent.deb"
  inside $host hostname $host
  # On a virtual machine, Facter would ask the clouds' metadata services. The lab has no disks either.
  inside $host sh -c 'mkdir -p /etc/facter && mount -t tmpfs facter /etc/facter && cat >/etc/facter/facter.conf' \
    <<<'facts: { blocklist: [EC2, GCE, az_metadata, cloud, disks, partitions] }' || give_up "Facter is not configured"
  own_web $host
done

# run_puppet HOST: exits with 2 after changes, and with 0 if none were needed.
run_puppet() {
  cat "$class" - <<END | inside "$1" sh -c 'cat >/tmp/site.pp'
class { 'lvs_agent':
  package_file => '/tmp/lvs-agent.deb',
  agent_toml   => '$agent_toml',
  cluster_toml => '$cluster_toml',
  secret       => Sensitive('$SECRET'),
}
END
  show_output debian "$1" puppet apply --detailed-exitcodes --color=false --no-report \
    --{conf,var,log,run,ssl,public,code}dir=/tmp/puppet /tmp/site.pp
}
expect_run() { # NAME HOST STATUS
  run_puppet "$2"
  expect_eq "$1 on $2" $? "$3"
}
query() { debian "$1" lvs-agent status --json | jq -r "$2"; }

agent_toml=$(PAGE=$project/docs/enrolment.md block '# agent.toml')
cluster_toml=$(floating_file)
expect_run "the first run" d2 2
expect "d2 waits for d1" grep 'waiting for 10.0.0.11' <(query d2 '.problems[]')
expect_run "the first run" d1 2
POLL=1 expect "the pair serves" wait_until 20 serves_client
POLL=1 expect "health is OK" wait_until 20 debian d2 lvs-agent health

agent_toml+=$'\n'$(guide_track)
cluster_toml+=$'\n'$(floating_file | sed 's/"web"/"mail"/; s/10.0.0.100/10.0.0.101/; s/vrid = 51/vrid = 52/')
guards=$(both property MainPID)
traffic 300
for host in d1 d2; do expect_run "an edit of both files" $host 2; done
POLL=1 expect "the new VIP serves" wait_until 15 on c curl -sf -m 1 -o /dev/null http://10.0.0.101/
for host in d1 d2; do
  expect_eq "the tracks that $host knows of" "$(query $host '[.nodes[].tracks | keys[]] | join(" ")')" 'proxy proxy'
  expect_run "a further run" $host 0
done
undisturbed
expect_eq "the revision" "$(query d2 .cluster.revision)" 2
expect_eq "the guards" "$(both property MainPID)" "$guards"
