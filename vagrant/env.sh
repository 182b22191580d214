# Source this in bash as root: `. vagrant/env.sh`. It starts libvirt if necessary, and sets the
# variables that make the Vagrantfile use the box from scripts/vagrant-box, with KVM if that works.
# `vagrant/local-libvirt stop` undoes it.
# shellcheck shell=bash
if lvs_variables=$("$(dirname "${BASH_SOURCE[0]}")/local-libvirt" start); then
  eval "$lvs_variables"
  unset lvs_variables
else
  unset lvs_variables
  false
fi
