# Library for directors that form their cluster from files.
# shellcheck shell=bash

SECRET=$(head -c 32 /dev/urandom | base64)
# put_file HOST NAME [MODE]: writes standard input to a file in /etc/lvs-agent.
put_file() { on "$1" sh -c "cat >/etc/lvs-agent/$2 && chmod ${3:-600} /etc/lvs-agent/$2"; }

# give_files HOST…: makes these hosts the directors, with $SCRATCH/cluster.toml.
give_files() {
  local host list=''
  for host in "$@"; do list+="\"$(address "$host")\", "; done
  for host in "$@"; do
    put_file "$host" agent.toml <<END
roles = ["director"]
cluster_file = "/etc/lvs-agent/cluster.toml"
[enrol]
directors = [$list]
secret_file = "/etc/lvs-agent/enrol.secret"
END
    put_file "$host" cluster.toml <"$SCRATCH/cluster.toml"
    put_file "$host" enrol.secret <<<"$SECRET"
  done
}

erase() { on "$1" find /var/lib/lvs-agent -mindepth 1 -delete; }
# wipe HOST…: kills the agents and deletes their data. The kernels keep their state.
wipe() {
  local host
  # shellcheck disable=SC2046
  kill -KILL $(pids "$@" | awk '{ print $NF }') 2>/dev/null
  sleep 0.2
  for host in "$@"; do erase "$host"; done
}

cluster_id() { status "$1" .cluster.id; }
# are_one_cluster HOST…: each has a quorum in the same cluster, and reaches exactly these members.
are_one_cluster() {
  local host id && id=$(cluster_id "$1")
  for host in "$@"; do
    [ "$(status "$host" '"\(.cluster.id) \(.cluster.quorum) \([.nodes[] | select(.reachable) | .name] | join(" "))"')" = "$id true $*" ] || return
  done
}
expect_cluster() { # NAME HOST…
  local host
  POLL=1 expect "$1" wait_until 30 are_one_cluster "${@:2}"
  echo "    after $WAITED ms"
  [[ $WAITED != over* ]] || { for host in "${@:2}"; do problems "$host"; done && exit 1; }
}
# expect_waiting NAME HOST WORDS: the host is in no cluster, and its status gives this reason.
expect_waiting() {
  POLL=1 expect "$1" wait_until 15 problem "$2" "^not in a cluster yet: .*$3"
  problems "$2"
}
