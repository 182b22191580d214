# Two directors in front of web servers.
all:
  vars:
    lvs_agent_package: lvs-agent.deb
    lvs_agent_cluster_file: "{{ inventory_dir }}/cluster.toml.j2"
    # The nodes talk to each other at the addresses at which Ansible logs in.
    lvs_agent_address: "{{ ansible_host }}"
  children:
    directors:
      hosts:
        lb1: {ansible_host: 10.0.0.11}
        lb2: {ansible_host: 10.0.0.12}
    real_servers:
      hosts:
        web1: {ansible_host: 10.0.0.21}
        web2: {ansible_host: 10.0.0.22}
    witnesses:
