# Library that lets each host run the released binary in $OLD_PROGRAM, or the new one.
# shellcheck shell=bash

# The lab starts the program at this path. Each host has its own /run/lvs-agent, so a link there
# chooses its build.
agent=$(readlink -f "$(command -v lvs-agent)")
declare -A BUILD=([old]=$agent.old [new]=$agent.new)
mv "$agent" "${BUILD[new]}" && cp "$OLD_PROGRAM" "${BUILD[old]}" && ln -s /run/lvs-agent/program "$agent" ||
  give_up "the released binary cannot be put in place"
mkdir -p /run/lvs-agent && ln -s "${BUILD[new]}" /run/lvs-agent/program
install_on() { on "$1" ln -sfn "${BUILD[$2]}" /run/lvs-agent/program; }
