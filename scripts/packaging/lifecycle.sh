# The steps of installation, upgrade and removal. The .deb's maintainer scripts, the RPM's scriptlets
# and the tarball's installer all contain this file, with the values between @ signs filled in.
# It must have no percent sign, which rpmbuild would expand.
# shellcheck shell=sh

min_level='@MIN_LEVEL@' max_level='@MAX_LEVEL@' previous_release='@PREVIOUS_RELEASE@'
manual='See docs/upgrade.md, installed as /usr/share/doc/lvs-agent/upgrade.md.'

# Fails if this version cannot replace the running agent. Call it before anything is unpacked, also
# on a first installation: an agent may run that was installed in another way.
check_compatible() {
  [ -z "${LVS_AGENT_ALLOW_INCOMPATIBLE:-}" ] || return 0
  running=$(running_agent) || return 0

  # Only the members of a cluster have this field. Any other agent can simply be replaced.
  status=$(lvs-agent status --json 2>/dev/null | grep '"voter_why"') || status=
  level=$(echo "$running" | sed -n 's/.*"agent_level":\([0-9][0-9]*\).*/\1/p')
  [ -n "$level$status" ] || return 0

  if [ "${level:=1}" -gt "$max_level" ]; then
    cat >&2 <<TEXT
lvs-agent @VERSION@ cannot work together with this node's cluster, so nothing was changed.
The cluster is at level $level, and this version supports levels up to $max_level. A finished upgrade cannot be undone:
install a version that supports level $level.
$manual
TEXT
    return 1
  fi

  oldest=$(echo "$running $status ,\"version\":\"$previous_release" | grep -oE '[{,]"(agent|version)":"[0-9.]+' | sed 's/.*"//' | sort -V | sed -n 1p)
  if [ "$oldest" != "$previous_release" ]; then
    obstacle="a member runs $oldest"
  elif [ "$level" -lt "$min_level" ]; then
    obstacle="the cluster is still at level $level"
  else
    return 0
  fi
  cat >&2 <<TEXT
lvs-agent @VERSION@ upgrades a running cluster only from $previous_release, but $obstacle, so nothing was changed.
To keep serving, install $previous_release on every node and run \`lvs-agent upgrade finish\` first.
Or stop all agents (\`systemctl stop lvs-agent\` on every node), install this version everywhere and start them again.
$manual
TEXT
  return 1
}

# Starts and enables nothing, since an unconfigured agent has nothing to do. No package owns
# agent.toml, because `lvs-agent configure` writes it.
first_installation() {
  if [ ! -e /etc/lvs-agent/agent.toml ] && [ ! -L /etc/lvs-agent/agent.toml ]; then
    install -D -m 600 /usr/share/lvs-agent/agent.toml /etc/lvs-agent/agent.toml
  fi
  echo "next: lvs-agent configure --roles director (or real-server, witness), then lvs-agent init or lvs-agent join; see lvs-agent(8)"
}

create_user() {
  if command -v systemd-sysusers >/dev/null; then systemd-sysusers lvs-agent.conf; fi
}

# Waits until the cluster can spare the node, then replaces the worker and the guard, which hands
# over its VIPs. Fails if the old agent keeps running: the VIPs matter more than the version.
restart_safely() {
  # It may have a receiver's token.
  [ ! -f /etc/lvs-agent/agent.toml ] || chmod o-rwx /etc/lvs-agent/agent.toml || true
  has_systemd || return 0
  if ! systemctl is-active -q lvs-agent; then
    if systemctl is-enabled -q lvs-agent 2>/dev/null; then
      echo "lvs-agent is not running; start it with: systemctl start lvs-agent"
    fi
  elif policy_forbids restart; then
    echo "policy-rc.d forbids restarting lvs-agent, so the previous version keeps running. To replace it: lvs-agent restart"
  elif ! lvs-agent restart --timeout 120; then
    if running_agent >/dev/null; then
      echo 'The new lvs-agent is installed, but the restart did not complete (see above). An agent is running.' >&2
      echo 'Once the problem is fixed, run `lvs-agent restart`.' >&2
    else
      echo 'This node may not be serving: the new lvs-agent is installed, but no agent responds.' >&2
      echo 'See `systemctl status lvs-agent`. To start the new version, run `systemctl restart lvs-agent`.' >&2
    fi
    return 1
  fi
}

# Hands over the VIPs, undoes the agent's changes to this machine, and stops it. The node keeps its
# identity, keys and configuration, so it rejoins when it is reinstalled.
withdraw_and_stop() {
  keep_firewalld_service
  # Withdrawing takes a running node out of service, so it counts as stopping it.
  if policy_forbids stop && running_agent >/dev/null; then
    echo "policy-rc.d forbids stopping lvs-agent, so it keeps running without its package. To stop it: systemctl stop lvs-agent" >&2
    return 0
  fi
  # A failed cleanup must not block the removal.
  lvs-agent withdraw --yes </dev/null || echo "lvs-agent: some changes could not be undone, see above" >&2
  if has_systemd && ! policy_forbids stop; then systemctl stop lvs-agent-withdraw lvs-agent lvs-agent-addresses; fi
}

# firewalld drops its whole configuration if a zone or policy names a service that it does not know.
# So one that is in use becomes the operator's own file. Call it before the package's file goes,
# also on an upgrade, which may be to a version without it.
keep_firewalld_service() {
  packaged=/usr/lib/firewalld/services/lvs-agent.xml kept=/etc/firewalld/services/lvs-agent.xml
  if [ ! -e $packaged ] || [ -e $kept ]; then return 0; fi
  grep -Rqs --include='*.xml' "[\"']lvs-agent[\"']" /etc/firewalld || return 0
  if install -D -m 644 $packaged $kept.new && mv $kept.new $kept; then
    echo "firewalld uses the service lvs-agent, so its definition is kept in $kept"
  else
    echo "firewalld will drop its rules without the package's service: remove lvs-agent from its zones and policies" >&2
  fi
}

disable_service() { rm -f /etc/systemd/system/multi-user.target.wants/lvs-agent.service; }

# Deletes everything that a removal keeps.
purge() {
  for folder in /var/lib/lvs-agent /etc/lvs-agent /run/lvs-agent; do
    # If it is a mount point, only its contents can be removed.
    rm -rf $folder 2>/dev/null || find $folder -mindepth 1 -delete
  done
  # systemd created it as a mount point for the unit.
  rmdir /run/lvs-agent-modules 2>/dev/null || true
  rm -f /etc/modules-load.d/lvs-agent.conf /etc/modprobe.d/00-lvs-agent.conf
  disable_service
  reload_units
  if has_systemd; then systemctl reset-failed lvs-agent-withdraw lvs-agent 2>/dev/null || true; fi
  # Delete the user only if sysusers.d created it. A purge can rely only on essential packages.
  if command -v userdel >/dev/null && getent passwd lvs-check | grep -q ':lvs-agent check scripts:'; then
    userdel lvs-check
  fi
}

# Prints `version --json`, and fails unless an agent runs.
running_agent() { command -v lvs-agent >/dev/null && lvs-agent version --json 2>/dev/null | grep '"agent":"'; }

has_systemd() { [ -d /run/systemd/system ]; }

reload_units() { if has_systemd; then systemctl daemon-reload; fi; }

# Asks Debian's policy-rc.d as deb-systemd-invoke does, which cannot run `lvs-agent restart` for us.
policy_forbids() { # ACTION
  answer=0
  [ ! -x /usr/sbin/policy-rc.d ] || /usr/sbin/policy-rc.d lvs-agent.service "$1" || answer=$?
  [ $answer = 101 ]
}
