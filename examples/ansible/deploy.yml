# Deploys to one real server at a time, while it is drained. A failure stops the run and that
# server gets no clients.
#
#   ansible-playbook -i site/hosts.yml deploy.yml -e '{"deploy_command": "systemctl restart nginx"}'
- name: Deploy without failing a request
  hosts: real_servers
  serial: 1
  any_errors_fatal: true
  become: true
  gather_facts: false
  tasks:
    # Nothing is drained if the command is missing.
    - name: Check the command
      ansible.builtin.assert:
        that: deploy_command is defined
        quiet: true

    - name: Drain the server
      ansible.builtin.import_role:
        name: lvs_agent
        tasks_from: drain

    # Replace this task, and the first, with your own.
    - name: Deploy
      ansible.builtin.command: "{{ deploy_command }}"
      changed_when: true

    - name: Enable the server
      ansible.builtin.import_role:
        name: lvs_agent
        tasks_from: enable
