# Two machines that share an address. Each is a director, and a server behind that address.
all:
  vars:
    lvs_agent_package: lvs-agent.deb
    lvs_agent_cluster_file: "{{ inventory_dir }}/cluster.toml"
    lvs_agent_enrol_secret: "{{ lookup('file', inventory_dir ~ '/enrol.secret') }}"
    # The nodes talk to each other at the addresses at which Ansible logs in.
    lvs_agent_address: "{{ ansible_host }}"
  children:
    directors:
      hosts:
        lb1: {ansible_host: 10.0.0.11}
        lb2: {ansible_host: 10.0.0.12}
    real_servers:
      hosts:
        lb1:
        lb2:
    witnesses:
