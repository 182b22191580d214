# Installs lvs_agent_package on one node at a time, and on the active directors last. A failure stops
# the run.
#
#   ansible-playbook -i pair/hosts.yml upgrade.yml
- name: Find the active directors
  hosts: directors:real_servers:witnesses
  any_errors_fatal: true
  become: true
  gather_facts: false
  tasks:
    - name: Read the status
      ansible.builtin.command: lvs-agent status --json
      register: answer
      check_mode: false
      changed_when: false

    - name: Sort the nodes
      ansible.builtin.group_by:
        key: lvs_agent_{{ 'active' if status.self in status.vips | map(attribute='holder') else 'standby' }}
      vars:
        status: "{{ answer.stdout | from_json }}"
      changed_when: false

- name: Upgrade the nodes
  hosts: lvs_agent_standby:lvs_agent_active
  serial: 1
  any_errors_fatal: true
  become: true
  gather_facts: false
  tasks:
    - name: Upgrade the agent
      ansible.builtin.import_role:
        name: lvs_agent
        tasks_from: upgrade
