# Sets up a cluster, or brings it up to date with the inventory. See roles/lvs_agent/README.md.
#
#   ansible-playbook -i pair/hosts.yml setup.yml
- name: Set up the cluster
  hosts: directors:real_servers:witnesses
  become: true
  gather_facts: false
  roles:
    - lvs_agent
