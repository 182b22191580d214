#!/bin/bash
# Under the shipped systemd unit, which hides the kernel's modules, `plan` still warns of a module
# that a director lacks.
# lab: --alone
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/systemd.sh"

# The guest has no modules, so d1 gets a list with a single scheduler.
lists=$SCRATCH/layer/modules/$(uname -r)
mkdir -p "$lists" && echo 'kernel/net/netfilter/ipvs/ip_vs_wlc.ko.xz:' >"$lists/modules.dep"
on d1 mount -t overlay none -o "lowerdir=$SCRATCH/layer:/usr/lib" /usr/lib || give_up "the list cannot be put in place"
boot d1 lvs-agent.service && wait_until 30 active d1 || give_up "the unit does not start"

warns() { sed 's/"wlc"/"sed"/' "$LVS_LAB_CLUSTER" | on d2 lvs-agent plan - 2>&1 | grep -q 'ip_vs_sed, which d1 cannot load'; }
expect "plan names the module and the director" wait_until 30 warns
unit_root=/proc/$(property d1 MainPID)/root
expect "the unit still hides the usual place" not inside d1 test -e "$unit_root/lib/modules/$(uname -r)"
