# Builds small cluster files for both families, and applies them.
# shellcheck shell=bash

V6=2001:db8::100

# group ADDRESS…: the VIP group "web" on eth0.
group() { printf '[[vip]]\nname = "web"\ninterface = "eth0"\naddresses = [%s]\n' "$(printf '"%s",' "$@")"; }
# service NAME LINE…: on $SERVICE_ADDRESSES, unless a line names others.
SERVICE_ADDRESSES="\"$VIP\", \"$V6\""
service() {
  printf '[[service]]\nname = "%s"\nvip = "web"\nscheduler = "rr"\n' "$1" && printf '%s\n' "${@:2}"
  [[ $* = *addresses* ]] || echo "addresses = [$SERVICE_ADDRESSES]"
}
# server HOST LINE… and server6 HOST LINE…: a server of the last service.
server() { printf '[[service.server]]\nname = "%s"\naddress = "%s"\n' "$1" "$(address "$1")" && printf '%s\n' "${@:2}"; }
server6() { printf '[[service.server]]\nname = "%s-v6"\nnode = "%s"\naddress = "2001:db8::2%s"\n' "$1" "$1" "${1#r}" && printf '%s\n' "${@:2}"; }

settled() { [ "$(status d1 '.cluster.revision as $new | all(.nodes[]; .revision == $new) and all(.services[].servers[]; .state == "in")')" = true ]; }
# applied NAME: applies the file on standard input, and waits until every kernel has it.
applied() {
  show_output on d1 lvs-agent apply --prune - || give_up "$1: the file is refused"
  wait_until 20 settled || give_up "$1: not every server is in: $(problems d1)"
  sleep 1
}
